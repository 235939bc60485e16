//! Rewrites the head of a request where `s3s` would refuse or overlook what S3 accepts.
//!
//! No rewriting makes a signature valid that was not, or lets it allow more than the client signed,
//! and `s3s` still checks every request afterwards:
//!
//! - A parameter becomes a header before that check, so the check covers the one or the other.
//! - A header that the signature covers is hidden only after the signature has been verified here.
//!   The new signature has the same key, time, method, target, body hash and other headers.

use std::collections::BTreeMap;

use hyper::HeaderMap;
use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use s3s::auth::S3Auth as _;
use s3s::dto::{Range, Timestamp, TimestampFormat};
use s3s::region::Region;
use s3s::{S3Result, s3_error};

use super::Api;
use super::headers::{CONTENT, HIDDEN, parameters, set, text};
use crate::client::{Key, REGION, sha256};

/// The `x-amz-*` parameters that count as headers, with their names in lower case. Version 4 signs
/// the whole query, and version 2 every such header.
pub(super) fn query_headers(query: &[(String, String)]) -> Vec<(String, &str)> {
    let has = |name: &str, value: &str| query.iter().any(|it| it.0 == name && it.1 == value);
    // The JavaScript SDK presigns the checksum of an empty body, whatever will be sent.
    let is_placeholder =
        has("x-amz-sdk-checksum-algorithm", "CRC32") && has("x-amz-checksum-crc32", "AAAAAA==");
    let is_header = |(name, value): &(String, &str)| match name.strip_prefix("x-amz-") {
        Some("algorithm" | "credential" | "date" | "expires" | "signature" | "signedheaders")
        | None => false,
        Some("content-sha256") => *value != "UNSIGNED-PAYLOAD",
        Some("sdk-checksum-algorithm" | "checksum-crc32") => !is_placeholder,
        Some(_) => true,
    };
    let pairs = query.iter().map(|it| (it.0.to_ascii_lowercase(), &*it.1));
    pairs.filter(is_header).collect()
}

/// A field of an `Authorization` header of version 4.
pub(super) fn field<'a>(authorization: &'a str, name: &str) -> Option<&'a str> {
    authorization.split_once(name)?.1.split(',').next()
}

/// The signature in such a header. It comes last, and `s3s` lets the list of signed headers contain
/// any text.
pub(super) fn signature(authorization: &str) -> Option<&str> {
    Some(authorization.rsplit_once("Signature=")?.1.trim_end())
}

/// Whether `s3s` would answer 400, where HTTP ignores the header or S3 stores it as it is.
fn is_unreadable(name: &str, value: &HeaderValue, is_read: bool) -> bool {
    let text = value.to_str().ok();
    let is_no_date =
        || text.is_none_or(|it| Timestamp::parse(TimestampFormat::HttpDate, it).is_err());
    match name {
        "range" => text.is_none_or(|it| Range::parse(it).is_err()),
        "if-modified-since" | "if-unmodified-since" => is_read && is_no_date(),
        "expires" => is_no_date(),
        _ => CONTENT.contains(&name) && text.is_none() && str::from_utf8(value.as_bytes()).is_ok(),
    }
}

/// Renames the headers that `s3s` must not parse. `headers::either` finds them again.
fn hide(headers: &mut HeaderMap, names: &[String]) -> S3Result {
    for name in names {
        let value = text(headers, name).unwrap_or_default().to_owned();
        headers.remove(name);
        set(headers, &format!("{HIDDEN}{name}"), &value)?;
    }
    Ok(())
}

pub(super) async fn head(api: &Api, head: &mut Parts) -> S3Result {
    let (headers, query) = (&mut head.headers, parameters(&head.uri));
    if let Some(name) = headers.keys().find(|it| it.as_str().starts_with(HIDDEN)) {
        return Err(s3_error!(InvalidArgument, "the header {name} is reserved"));
    }
    for (name, value) in query_headers(&query) {
        if headers.get_all(&name).iter().any(|it| it != value) {
            return Err(s3_error!(InvalidArgument, "{name:?} has two values"));
        }
        set(headers, &name, value)?;
    }
    let authorization = text(headers, "authorization").unwrap_or_default();
    let authorization = authorization.to_owned();
    let signed = match query.iter().find(|it| it.0 == "X-Amz-SignedHeaders") {
        // Version 2 signs this header even if it is absent, and does not sign that parameter.
        _ if query.iter().any(|it| it.0 == "Signature") => "content-type",
        Some((_, names)) => names,
        None => field(&authorization, "SignedHeaders=").unwrap_or_default(),
    };
    let unreadable = (headers.keys())
        .filter(|it| is_unreadable(it.as_str(), &headers[*it], head.method.is_safe()))
        .map(|it| it.as_str().to_owned());
    let (covered, others): (Vec<_>, Vec<_>) =
        unreadable.partition(|name| signed.split(';').any(|it| it == name));
    hide(headers, &others)?;
    if let Some(authorization) = sign_again(api, head, &authorization, &covered).await {
        set(&mut head.headers, "authorization", &authorization)?;
        hide(&mut head.headers, &covered)?;
    }
    Ok(())
}

/// If a request has a valid signature that covers `hidden` headers, or a region such as `US` that
/// `s3s` refuses: the signature of the same request without those headers, in our region.
async fn sign_again(api: &Api, head: &Parts, stated: &str, hidden: &[String]) -> Option<String> {
    let mut scope = field(stated, "Credential=")?.split('/');
    let (id, region) = (scope.next()?, scope.nth(1)?);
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
            let words: Vec<_> = text(&head.headers, name)?
                .split_ascii_whitespace()
                .collect();
            headers.insert(name.to_owned(), words.join(" "));
        }
    }
    let line = format!("{} {}", head.method, head.uri.path_and_query()?);
    let right = key.authorization(&line, &headers, region).ok()?;
    // The time that a comparison of hashes takes says nothing of the right signature.
    let hash = |it| signature(it).map(|it| sha256(it.as_bytes()));
    if hash(stated)? != hash(&right)? {
        return None;
    }
    headers.retain(|name, _| !hidden.contains(name));
    key.authorization(&line, &headers, REGION).ok()
}
