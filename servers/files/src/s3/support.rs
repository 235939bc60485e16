//! Which headers and query parameters a request may have.
//!
//! A request never succeeds without a guarantee, condition or effect that it has asked for. Other
//! headers are ignored, because SDKs add new ones by default. A parameter may select another
//! operation, so an unknown one is refused.

use hyper::HeaderMap;
use s3s::S3Result;

use super::headers::text;
use super::{checksums, unsupported};

/// The names that a query may have beside `x-amz-*`, in lower case. `s3s` would ignore others, and
/// take `PUT ?renameObject` for a put.
const PARAMETERS: &str = "acl attributes \
    awsaccesskeyid continuation-token cors delete delimiter encoding-type expires \
    fetch-owner key-marker list-type location marker max-buckets max-keys max-parts max-uploads \
    part-number-marker partnumber prefix response-cache-control response-content-disposition \
    response-content-encoding response-content-language response-content-type response-expires \
    signature start-after tagging upload-id-marker uploadid uploads version-id-marker versioning \
    versions x-id";

/// With one of these, a request is not about the plain object or bucket.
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

/// An `x-amz-` header with one of these words asks for something that is missing here, unless
/// `is_supported` knows it. Words also catch the headers that S3 has yet to add.
const DEMANDS: &str = "acl checksum copy encryption grant if lock offset owner redirect rename \
    retention version";

pub(super) fn check(operation: &str, headers: &HeaderMap, query: &[(String, String)]) -> S3Result {
    let is_plain_write = matches!(
        operation,
        "PutObject" | "CopyObject" | "DeleteObject" | "DeleteBucket" | "CreateBucket"
    );
    for (name, value) in query {
        let lower = name.to_ascii_lowercase();
        let is_known = match lower.as_str() {
            "versionid" => value == "null",
            name if is_plain_write && SUBRESOURCES.contains(&name) => false,
            // It is a part of the signature, or has become a header.
            name if name.starts_with("x-amz-") => true,
            // boto3 repeats the signed headers in a presigned URL of version 2.
            name => {
                PARAMETERS.split(' ').any(|it| it == name) || text(headers, name) == Some(value)
            }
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
        "checksum-algorithm" | "checksum-mode" | "checksum-type" | "sdk-checksum-algorithm" => true,
        // Despite their words they ask for nothing: there is no lock to bypass.
        "api-version" | "bypass-governance-retention" => true,
        _ if checksums::by_header(header).is_some() => {
            !operation.contains("Copy") && operation != "CreateMultipartUpload"
        }
        _ if name.starts_with("meta-") => true,
        _ => !name
            .split('-')
            .any(|word| DEMANDS.split(' ').any(|it| it == word)),
    }
}
