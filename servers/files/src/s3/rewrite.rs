//! Rewrites the head of a request where the crate `s3s` would refuse or overlook something that S3
//! accepts. `gate` calls [`join_repeated`] and [`head`] before it passes a request to `s3s`.
//!
//! There are four rewrites. The values of a repeated header are joined. `x-amz-*` query parameters
//! become headers. A header that `s3s` cannot parse is *hidden*: renamed with a prefix. And a
//! request for a region that `s3s` refuses is signed again for the default region.
//!
//! A rewrite never makes an invalid signature valid, and never lets a signature allow more than the
//! client signed. `s3s` still checks every request afterwards:
//!
//! - A signature covers a repeated header in the same joined form.
//! - A query parameter becomes a header before that check, so the check covers either the parameter
//!   or the header.
//! - A signed header is hidden from `s3s` only after the signature has been verified here. The
//!   request is then signed again, with the same key, time, method, target, body hash and other
//!   headers.

use std::collections::BTreeMap;

use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use hyper::http::request::Parts;
use s3s::auth::S3Auth as _;
use s3s::dto::{Range, Timestamp, TimestampFormat};
use s3s::region::Region;
use s3s::{S3Result, s3_error};

use super::Api;
use super::headers::{CONTENT, HIDDEN, parameters, set, text};
use crate::client::{Key, REGION, sha256};

/// Joins the values of each repeated header with commas, as S3 does. Otherwise `s3s` would refuse
/// some, and the handlers would see only the first value of the others.
pub(super) fn join_repeated(headers: &mut HeaderMap) {
    if headers.len() == headers.keys_len() {
        return;
    }
    let join = |name: &HeaderName| {
        let values = headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
        let joined = HeaderValue::from_bytes(&Vec::from_iter(values).join(&b','));
        (name.clone(), joined.expect("a value may have commas"))
    };
    *headers = headers.keys().map(join).collect();
}

/// Returns the `x-amz-*` query parameters that count as headers, with their names in lower case.
/// They are always signed: signature version 4 covers the whole query, and version 2 every
/// `x-amz-*` header.
pub(super) fn query_headers(query: &[(String, String)]) -> Vec<(String, &str)> {
    let has = |name: &str, value: &str| query.iter().any(|pair| pair.0 == name && pair.1 == value);
    // The JavaScript SDK puts the CRC of an empty body into a presigned URL, whatever will be
    // uploaded with it. That checksum is ignored.
    let is_placeholder =
        has("x-amz-sdk-checksum-algorithm", "CRC32") && has("x-amz-checksum-crc32", "AAAAAA==");

    let is_header = |(name, value): &(String, &str)| match name.strip_prefix("x-amz-") {
        // These parameters make up the signature of a presigned URL.
        Some("algorithm" | "credential" | "date" | "expires" | "signature" | "signedheaders")
        | None => false,
        Some("content-sha256") => *value != "UNSIGNED-PAYLOAD",
        Some("sdk-checksum-algorithm" | "checksum-crc32") => !is_placeholder,
        Some(_) => true,
    };

    let pairs = query
        .iter()
        .map(|(name, value)| (name.to_ascii_lowercase(), value.as_str()));
    pairs.filter(is_header).collect()
}

/// A field of an `Authorization` header of signature version 4. `name` includes the `=`.
pub(super) fn field<'a>(authorization: &'a str, name: &str) -> Option<&'a str> {
    authorization.split_once(name)?.1.split(',').next()
}

/// The signature in an `Authorization` header. It is the last field, and is searched from the end
/// because `s3s` lets the list of signed headers contain any text.
pub(super) fn signature(authorization: &str) -> Option<&str> {
    Some(authorization.rsplit_once("Signature=")?.1.trim_end())
}

/// Whether `s3s` would answer this header with 400, although HTTP says to ignore it or S3 stores it
/// unchanged.
fn is_unparsable(name: &str, value: &HeaderValue, is_read: bool) -> bool {
    let text = value.to_str().ok();
    let is_no_date =
        || text.is_none_or(|text| Timestamp::parse(TimestampFormat::HttpDate, text).is_err());
    match name {
        "range" => text.is_none_or(|text| Range::parse(text).is_err()),
        "if-modified-since" | "if-unmodified-since" => is_read && is_no_date(),
        "expires" => is_no_date(),
        // A content header in UTF-8 that is not plain ASCII.
        _ => CONTENT.contains(&name) && text.is_none() && str::from_utf8(value.as_bytes()).is_ok(),
    }
}

/// Renames the headers that `s3s` must not parse. `headers::text_or_hidden` finds them again.
fn hide(headers: &mut HeaderMap, names: &[String]) -> S3Result {
    for name in names {
        let value = text(headers, name).unwrap_or_default().to_owned();
        headers.remove(name);
        set(headers, &format!("{HIDDEN}{name}"), &value)?;
    }
    Ok(())
}

/// Turns `x-amz-*` parameters into headers, and hides the headers that `s3s` cannot parse.
/// Returns the names of the headers that were parameters.
pub(super) async fn head(api: &Api, head: &mut Parts) -> S3Result<Vec<String>> {
    let headers = &mut head.headers;
    let query = parameters(&head.uri);

    // A client must not be able to supply a hidden header, which `s3s` would not check.
    if let Some(name) = headers
        .keys()
        .find(|name| name.as_str().starts_with(HIDDEN))
    {
        return Err(s3_error!(InvalidArgument, "the header {name} is reserved"));
    }

    let mut from_query = Vec::new();
    for (name, value) in query_headers(&query) {
        if headers.get(&name).is_some_and(|sent| sent != value) {
            return Err(s3_error!(InvalidArgument, "{name:?} has two values"));
        }
        set(headers, &name, value)?;
        from_query.push(name);
    }

    let authorization = text(headers, "authorization").unwrap_or_default();
    let authorization = authorization.to_owned();
    // The names of the signed headers, separated by `;`.
    let signed = match query.iter().find(|(name, _)| name == "X-Amz-SignedHeaders") {
        // A presigned URL of version 2 always signs `Content-Type`, and has no signed list of
        // headers, so `X-Amz-SignedHeaders` must not be trusted.
        _ if query.iter().any(|(name, _)| name == "Signature") => "content-type",
        Some((_, names)) => names,
        None => field(&authorization, "SignedHeaders=").unwrap_or_default(),
    };
    let unparsable = headers
        .keys()
        .filter(|name| is_unparsable(name.as_str(), &headers[*name], head.method.is_safe()))
        .map(|name| name.as_str().to_owned());
    let (signed_unparsable, unsigned_unparsable): (Vec<_>, Vec<_>) =
        unparsable.partition(|name| signed.split(';').any(|signed_name| signed_name == name));

    // Unsigned headers can simply be hidden. Hiding a signed one breaks the signature, so that
    // happens only if the request can be signed again.
    hide(headers, &unsigned_unparsable)?;
    if let Some(authorization) = sign_again(api, head, &authorization, &signed_unparsable).await {
        set(&mut head.headers, "authorization", &authorization)?;
        hide(&mut head.headers, &signed_unparsable)?;
    }
    Ok(from_query)
}

/// Signs a request again, without the `hidden` headers and for the default region. Returns the new
/// `Authorization` header.
///
/// Returns `None` if the client's header, `stated`, has no valid signature. It also returns `None`
/// if there is no need: nothing is hidden, and `s3s` accepts the region. `s3s` refuses region names
/// such as `US`.
async fn sign_again(api: &Api, head: &Parts, stated: &str, hidden: &[String]) -> Option<String> {
    // The credential is `KEY_ID/DATE/REGION/s3/aws4_request`.
    let mut scope = field(stated, "Credential=")?.split('/');
    let id = scope.next()?;
    let region = scope.nth(1)?;
    if hidden.is_empty() && region.parse::<Region>().is_ok() {
        return None;
    }

    let key = Key {
        id: id.to_owned(),
        secret: api.get_secret_key(id).await.ok()?.expose().to_owned(),
    };
    let mut headers = BTreeMap::new();
    for name in field(stated, "SignedHeaders=")?.split(';') {
        // A name that is listed many times is copied once.
        if !headers.contains_key(name) {
            // The canonical form of a value has single spaces between its words.
            let words: Vec<_> = text(&head.headers, name)?
                .split_ascii_whitespace()
                .collect();
            headers.insert(name.to_owned(), words.join(" "));
        }
    }

    // Verify the client's signature first, or any request would get a valid one.
    let line = format!("{} {}", head.method, head.uri.path_and_query()?);
    let expected = key.authorization(&line, &headers, region).ok()?;

    // Compare hashes, so that the timing reveals nothing about the expected signature.
    let hash = |header| signature(header).map(|hex| sha256(hex.as_bytes()));
    if hash(stated)? != hash(&expected)? {
        return None;
    }

    headers.retain(|name, _| !hidden.contains(name));
    key.authorization(&line, &headers, REGION).ok()
}
