//! Refuses the headers and query parameters that ask for S3 features which this server lacks.
//! `access` calls [`check`] for every authenticated S3 request, before its handler runs.
//!
//! A request must never succeed without a guarantee, condition or effect that it has asked for.
//! Unknown headers that ask for none are ignored, because SDKs add new ones by default. An unknown
//! query parameter is always refused, because it may select another operation.

use hyper::HeaderMap;
use s3s::S3Result;

use super::headers::text;
use super::{checksums, unsupported};

/// The allowed query parameters besides `x-amz-*`, in lower case. `s3s` would ignore any other, and
/// so mistake `PUT ?renameObject` for a put.
const PARAMETERS: [&str; 37] = [
    "acl",
    "attributes",
    "awsaccesskeyid",
    "continuation-token",
    "cors",
    "delete",
    "delimiter",
    "encoding-type",
    "expires",
    "fetch-owner",
    "key-marker",
    "list-type",
    "location",
    "marker",
    "max-buckets",
    "max-keys",
    "max-parts",
    "max-uploads",
    "part-number-marker",
    "partnumber",
    "prefix",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "signature",
    "start-after",
    "tagging",
    "upload-id-marker",
    "uploadid",
    "uploads",
    "version-id-marker",
    "versioning",
    "versions",
    "x-id",
];

/// The parameters that select something other than the plain object or bucket, such as its tags.
const SUBRESOURCES: [&str; 11] = [
    "acl",
    "attributes",
    "cors",
    "delete",
    "location",
    "partnumber",
    "tagging",
    "uploadid",
    "uploads",
    "versioning",
    "versions",
];

/// An `x-amz-` header that contains one of these words asks for an unsupported feature, unless
/// `is_supported` lists it. Matching by word also catches headers that S3 adds in future.
const FEATURES: [&str; 13] = [
    "acl",
    "checksum",
    "copy",
    "encryption",
    "grant",
    "if",
    "lock",
    "offset",
    "owner",
    "redirect",
    "rename",
    "retention",
    "version",
];

/// Fails with `NotImplemented` if `operation` does not support one of the parameters or headers.
pub(super) fn check(operation: &str, headers: &HeaderMap, query: &[(String, String)]) -> S3Result {
    let is_plain_write = matches!(
        operation,
        "PutObject" | "CopyObject" | "DeleteObject" | "DeleteBucket" | "CreateBucket"
    );
    let is_plain_read = matches!(operation, "GetObject" | "ListObjects" | "ListObjectsV2");
    for (name, value) in query {
        let lower = name.to_ascii_lowercase();
        let is_known = match lower.as_str() {
            // There is no versioning, so `null` is the only version of an object.
            "versionid" => value == "null",
            // `s3s` has not recognised the subresource, and would overwrite or delete the object or
            // bucket itself.
            name if is_plain_write && SUBRESOURCES.contains(&name) => false,
            // Likewise it would answer with the object's data, or with a list of objects.
            name if is_plain_read && SUBRESOURCES.contains(&name) => name == "partnumber",
            // The parameter is part of the signature, or has become a header and is checked below.
            name if name.starts_with("x-amz-") => true,
            // boto3 repeats the signed headers in a presigned URL of version 2.
            name => PARAMETERS.contains(&name) || text(headers, name) == Some(value),
        };
        if !is_known {
            return Err(unsupported(format_args!(
                "the parameter {name:?} of {operation}"
            )));
        }
    }

    match headers
        .iter()
        .find(|(name, value)| !is_supported(operation, name.as_str(), value.as_bytes()))
    {
        Some((name, _)) => Err(unsupported(format_args!(
            "this use of {name} in {operation}"
        ))),
        None => Ok(()),
    }
}

/// Returns whether `operation` honours this header, or can safely ignore it.
fn is_supported(operation: &str, header: &str, value: &[u8]) -> bool {
    let is_read = matches!(operation, "GetObject" | "HeadObject");
    let Some(name) = header.strip_prefix("x-amz-") else {
        return match header {
            "if-match" | "if-none-match" => {
                is_read
                    || matches!(
                        operation,
                        "PutObject" | "CopyObject" | "CompleteMultipartUpload" | "DeleteObject"
                    )
            }
            "if-modified-since" | "if-unmodified-since" => is_read,
            "content-range" => false,
            _ => true,
        };
    };

    match name {
        // All buckets and objects have the same owner, so these grant nothing.
        "acl" => matches!(
            value,
            b"private" | b"bucket-owner-read" | b"bucket-owner-full-control"
        ),
        "expected-bucket-owner" | "source-expected-bucket-owner" => value == b"files",
        "bucket-namespace" => value == b"global",
        "storage-class" => value == b"STANDARD",
        "bucket-object-lock-enabled" => value.eq_ignore_ascii_case(b"false"),
        "metadata-directive" | "tagging-directive" => matches!(value, b"COPY" | b"REPLACE"),
        "tagging" => matches!(
            operation,
            "PutObject" | "CopyObject" | "CreateMultipartUpload"
        ),
        "if-match-size" | "if-match-last-modified-time" => operation == "DeleteObject",
        "write-offset-bytes" => operation == "PutObject",
        "copy-source-range" => operation == "UploadPartCopy",
        "copy-source"
        | "copy-source-if-match"
        | "copy-source-if-none-match"
        | "copy-source-if-modified-since"
        | "copy-source-if-unmodified-since" => operation.contains("Copy"),
        // An object that is written in one piece has no composite checksum.
        "checksum-type" if matches!(operation, "PutObject" | "CopyObject") => {
            value == b"FULL_OBJECT"
        }
        "checksum-algorithm" | "checksum-mode" | "checksum-type" | "sdk-checksum-algorithm" => true,
        // These contain words of `FEATURES`, but are harmless: there is no object lock to bypass.
        "api-version" | "bypass-governance-retention" => true,
        // Copies and the start of an upload send no data to compare a checksum with.
        _ if checksums::by_header(header).is_some() => {
            !operation.contains("Copy") && operation != "CreateMultipartUpload"
        }
        _ if name.starts_with("meta-") => true,
        _ => !name.split('-').any(|word| FEATURES.contains(&word)),
    }
}
