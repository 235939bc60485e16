//! HTTP header helpers for the S3 handlers: which headers of a write are stored with the object,
//! which headers a read returns, and how conditions such as `If-Match` are evaluated.
//!
//! An object keeps only its user metadata, content headers and tags. A value from a client reaches
//! a response only through `set`, which validates it, so it cannot inject a header.

use std::time::{Duration, UNIX_EPOCH};

use http::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};
use s3s::{S3Result, s3_error};

use super::tags;
use crate::metadata::{Condition, Content, Headers, TAGS};

/// The prefix that the module `rewrite` adds to the name of a header, to hide it from `s3s`, which
/// would refuse to parse its value.
pub(super) const HIDDEN: &str = "x-files-hidden-";
/// The standard headers that are stored with an object.
pub(super) const CONTENT: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// The limit for the user's metadata, and separately for the content headers.
const METADATA_BYTES_MAX: usize = 2048;
/// The headers of requests that hold a number, besides `content-length`, which hyper checks.
const NUMERIC: [&str; 6] = [
    "x-amz-decoded-content-length",
    "x-amz-if-match-size",
    "x-amz-max-parts",
    "x-amz-mp-object-size",
    "x-amz-part-number-marker",
    "x-amz-write-offset-bytes",
];

/// The value of a header. A value that is not UTF-8 reads as one replacement character.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers
        .get(name)
        .map(|value| str::from_utf8(value.as_bytes()).unwrap_or("\u{fffd}"))
}

/// Like `text`, but also finds a header that was hidden from `s3s`.
fn text_or_hidden<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    text(headers, name).or_else(|| text(headers, &format!("{HIDDEN}{name}")))
}

/// Fails if a numeric header holds anything but one integer. `s3s` parses query parameters
/// strictly, but reads only the leading digits of a header, and so would take `1,000` for 1.
pub(super) fn check_numbers(headers: &HeaderMap) -> S3Result {
    for name in NUMERIC {
        if text(headers, name).is_some_and(|value| value.parse::<i64>().is_err()) {
            return Err(s3_error!(InvalidArgument, "{name} has to be one integer"));
        }
    }
    Ok(())
}

/// The decoded query parameters of a URI.
pub(super) fn parameters(uri: &Uri) -> Vec<(String, String)> {
    pairs(uri.query().unwrap_or_default())
}

/// Decodes a query string into names and values, in order.
pub(super) fn pairs(query: &str) -> Vec<(String, String)> {
    form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .collect()
}

/// Sets a header, or fails if its name or value is not valid in HTTP.
pub(super) fn set(headers: &mut HeaderMap, name: &str, value: &str) -> S3Result {
    match (
        HeaderName::try_from(name),
        HeaderValue::from_bytes(value.as_bytes()),
    ) {
        (Ok(name), Ok(value)) => drop(headers.insert(name, value)),
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "{value:?} cannot be the header {name:?}"
            ));
        }
    }
    Ok(())
}

/// Selects the headers of a request that are stored with its object. Fails if they are too large.
pub(super) fn to_store(headers: &HeaderMap) -> S3Result<Headers> {
    let mut stored = Headers::new();
    let mut user_bytes = 0;
    let mut content_bytes = 0;
    for name in headers.keys().map(HeaderName::as_str) {
        let value = text(headers, name).unwrap_or_default();
        let name = name.trim_prefix(HIDDEN);
        match name.strip_prefix("x-amz-meta-") {
            Some(key) => user_bytes += key.len() + value.len(),
            None if CONTENT.contains(&name) => content_bytes += value.len(),
            None => continue,
        }

        if name != "content-encoding" {
            stored.push((name.to_owned(), value.to_owned()));
            continue;
        }
        // `aws-chunked` describes the request, and not the object.
        let codings: Vec<_> = value
            .split(',')
            .filter(|coding| coding.trim() != "aws-chunked")
            .collect();
        if !codings.is_empty() {
            stored.push((name.to_owned(), codings.join(",").trim().to_owned()));
        }
    }
    stored.extend(tags::from_headers(headers)?);

    if user_bytes.max(content_bytes) <= METADATA_BYTES_MAX {
        Ok(stored)
    } else {
        Err(s3_error!(
            MetadataTooLarge,
            "metadata and content headers have at most 2 KiB each"
        ))
    }
}

/// Formats milliseconds since 1970 as an HTTP date.
pub(super) fn http_date(millis: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(millis))
}

/// Builds the response headers for a read of an object, from its content and its `stored` headers.
pub(super) fn of_object(content: &Content, stored: &Headers, uri: &Uri) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    set(&mut headers, "accept-ranges", "bytes")?;
    set(&mut headers, "content-type", "binary/octet-stream")?;
    set(&mut headers, "etag", &format!("\"{}\"", content.etag))?;
    set(&mut headers, "last-modified", &http_date(content.modified))?;

    // The stored headers replace the defaults. Of the tags, only their number is shown.
    for (name, value) in stored {
        match name.as_str() {
            TAGS => set(
                &mut headers,
                "x-amz-tagging-count",
                &value.split('&').count().to_string(),
            )?,
            _ => set(&mut headers, name, value)?,
        }
    }

    // A parameter such as `response-content-type` overrides the stored header.
    for (name, value) in parameters(uri) {
        if let Some(name) = name
            .strip_prefix("response-")
            .filter(|name| CONTENT.contains(name))
        {
            set(&mut headers, name, &value)?;
        }
    }
    Ok(headers)
}

/// The ETag conditions of a request. `prefix` is empty, or `x-amz-copy-source-` for the source of a
/// copy.
pub(super) fn condition(headers: &HeaderMap, prefix: &str) -> Condition {
    let list = |name| text(headers, &format!("{prefix}{name}")).map(str::to_owned);
    Condition {
        matches: list("if-match"),
        none_matches: list("if-none-match"),
    }
}

/// Evaluates the conditions of a read in the order of RFC 9110 §13.2.2. Returns `true` if the read
/// goes ahead, `false` for "not modified", and an error for a failed precondition. `prefix` is as
/// in `condition`.
pub(super) fn check_read_conditions(
    headers: &HeaderMap,
    prefix: &str,
    content: &Content,
) -> S3Result<bool> {
    // Whether the object is newer than the date in this header. `None` if there is no valid date.
    let is_modified = |name| {
        // This reads all three date formats of HTTP. Any other date is ignored (§13.1.3).
        let since = httpdate::parse_http_date(text_or_hidden(headers, &format!("{prefix}{name}"))?);
        Some(UNIX_EPOCH + Duration::from_secs(content.modified / 1000) > since.ok()?)
    };
    let mut if_match = condition(headers, prefix);
    let none_matches = if_match.none_matches.take();

    // A date counts only if the corresponding ETag condition is absent.
    if if_match.matches.is_none() && is_modified("if-unmodified-since") == Some(true) {
        return Err(crate::Error::PreconditionFailed.into());
    }
    if_match.check(Some(content))?;

    if none_matches.is_some() {
        let if_none_match = Condition {
            matches: None,
            none_matches,
        };
        Ok(if_none_match.check(Some(content)).is_ok())
    } else {
        Ok(is_modified("if-modified-since") != Some(false))
    }
}
