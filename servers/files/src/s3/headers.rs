//! The headers that an object keeps, and those that state conditions.
//!
//! An object keeps only its metadata, content headers and tags. A value from a client reaches a
//! response only through `set`, so it cannot add a header.

use std::time::{Duration, UNIX_EPOCH};

use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Uri};
use s3s::{S3Result, s3_error};

use super::tags;
use crate::names::{Condition, Content, Headers, TAGS};

/// Begins the name of a header that `s3s` would refuse to parse.
pub(super) const HIDDEN: &str = "x-files-hidden-";
pub(super) const CONTENT: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// For the user's metadata, and again for the content headers.
const METADATA_BYTES_MAX: usize = 2048;

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers
        .get(name)
        .map(|it| str::from_utf8(it.as_bytes()).unwrap_or("\u{fffd}"))
}

/// A header, also if it is hidden from `s3s`.
fn either<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    text(headers, name).or_else(|| text(headers, &format!("{HIDDEN}{name}")))
}

pub(super) fn parameters(uri: &Uri) -> Vec<(String, String)> {
    pairs(uri.query().unwrap_or_default())
}

pub(super) fn pairs(query: &str) -> Vec<(String, String)> {
    let decode = |text: &str| {
        String::from_utf8_lossy(&urlencoding::decode_binary(
            text.replace('+', " ").as_bytes(),
        ))
        .into_owned()
    };
    let pairs = query.split('&').filter(|it| !it.is_empty());
    let pairs = pairs.map(|it| it.split_once('=').unwrap_or((it, "")));
    pairs
        .map(|(name, value)| (decode(name), decode(value)))
        .collect()
}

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

/// Those of a request's headers that are stored with its object.
pub(super) fn kept(headers: &HeaderMap) -> S3Result<Headers> {
    let (mut kept, mut user_bytes, mut content_bytes) = (Headers::new(), 0, 0);
    for name in headers.keys().map(HeaderName::as_str) {
        let value = text(headers, name).unwrap_or_default();
        let name = (name.strip_prefix(HIDDEN)).unwrap_or(name);
        match name.strip_prefix("x-amz-meta-") {
            Some(key) => user_bytes += key.len() + value.len(),
            None if CONTENT.contains(&name) => content_bytes += value.len(),
            None => continue,
        }
        if name != "content-encoding" {
            kept.push((name.to_owned(), value.to_owned()));
            continue;
        }
        // `aws-chunked` describes the request, and not the object.
        let codings: Vec<_> = value
            .split(',')
            .filter(|it| it.trim() != "aws-chunked")
            .collect();
        if !codings.is_empty() {
            kept.push((name.to_owned(), codings.join(",").trim().to_owned()));
        }
    }
    kept.extend(tags::sent(headers)?);
    match user_bytes.max(content_bytes) <= METADATA_BYTES_MAX {
        true => Ok(kept),
        false => Err(s3_error!(
            MetadataTooLarge,
            "metadata and content headers have at most 2 KiB each"
        )),
    }
}

pub(super) fn http_date(millis: u64) -> String {
    httpdate::fmt_http_date(UNIX_EPOCH + Duration::from_millis(millis))
}

/// The headers of the response to a read.
pub(super) fn of_object(content: &Content, kept: &Headers, uri: &Uri) -> S3Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    set(&mut headers, "accept-ranges", "bytes")?;
    set(&mut headers, "content-type", "binary/octet-stream")?;
    set(&mut headers, "etag", &format!("\"{}\"", content.etag))?;
    set(&mut headers, "last-modified", &http_date(content.modified))?;
    for (name, value) in kept {
        match name.as_str() {
            TAGS => set(
                &mut headers,
                "x-amz-tagging-count",
                &value.split('&').count().to_string(),
            )?,
            _ => set(&mut headers, name, value)?,
        }
    }
    for (name, value) in parameters(uri) {
        if let Some(name) = name
            .strip_prefix("response-")
            .filter(|it| CONTENT.contains(it))
        {
            set(&mut headers, name, &value)?;
        }
    }
    Ok(headers)
}

/// `prefix` is empty, or `x-amz-copy-source-`.
pub(super) fn condition(headers: &HeaderMap, prefix: &str) -> Condition {
    let list = |name| text(headers, &format!("{prefix}{name}")).map(str::to_owned);
    Condition {
        matches: list("if-match"),
        none_matches: list("if-none-match"),
    }
}

/// Evaluates the conditions of a read in the order of RFC 9110 §13.2.2. False means "not modified".
pub(super) fn is_wanted(headers: &HeaderMap, prefix: &str, content: &Content) -> S3Result<bool> {
    let is_modified = |name| {
        // It reads all three formats of HTTP. Any other date is ignored (§13.1.3).
        let since = httpdate::parse_http_date(either(headers, &format!("{prefix}{name}"))?);
        Some(UNIX_EPOCH + Duration::from_secs(content.modified / 1000) > since.ok()?)
    };
    let Condition {
        matches,
        none_matches,
    } = condition(headers, prefix);
    if matches.is_none() && is_modified("if-unmodified-since") == Some(true) {
        return Err(crate::Error::PreconditionFailed.into());
    }
    Condition {
        matches,
        none_matches: None,
    }
    .check(Some(content))?;
    Ok(match none_matches {
        Some(_) => Condition {
            matches: None,
            none_matches,
        }
        .check(Some(content))
        .is_ok(),
        None => is_modified("if-modified-since") != Some(false),
    })
}
