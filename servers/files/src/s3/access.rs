//! Which requests are let in: signed by a key with the right, and asking only for what is implemented.

use hyper::http::Extensions;
use hyper::{HeaderMap, Method, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::route::S3Route;
use s3s::{Body, S3Error, S3Request, S3Response, S3Result, s3_error};

use super::headers::{parameters, text};
use super::{Api, Reply, Signed, checksums, unsupported};
use crate::names::Rights;
use crate::server::{Node, admin};

const PRESIGNED_SECONDS_MAX: u64 = 7 * 86_400;

/// The names that a query may have, in lower case. `s3s` would ignore others, and take
/// `PUT ?renameObject` for a put.
const PARAMETERS: &str = "acl attributes \
    awsaccesskeyid continuation-token cors delete delimiter encoding-type expires \
    fetch-owner key-marker list-type location marker max-buckets max-keys max-parts max-uploads \
    part-number-marker partnumber prefix response-cache-control response-content-disposition \
    response-content-encoding response-content-language response-content-type response-expires \
    signature start-after tagging upload-id-marker uploadid uploads version-id-marker versioning versions \
    x-amz-algorithm x-amz-checksum-mode x-amz-content-sha256 x-amz-credential x-amz-date \
    x-amz-expires x-amz-signature x-amz-signedheaders x-id";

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

pub(super) fn rights(node: &Node, credentials: Option<&Credentials>) -> S3Result<Rights> {
    let credentials =
        credentials.ok_or_else(|| s3_error!(AccessDenied, "every request must be signed"))?;
    let rights = node
        .agent
        .view()
        .keys
        .get(&credentials.access_key)
        .map(|it| it.rights.clone());
    rights.ok_or_else(unknown_key)
}

fn unknown_key() -> S3Error {
    s3_error!(
        InvalidAccessKeyId,
        "the cluster has no such key; see `files key list`"
    )
}

fn keep_connection(extensions: &Extensions) {
    if let Some(signed) = extensions.get::<Signed>() {
        signed.0.notify_one();
    }
}

#[async_trait::async_trait]
impl S3Auth for Api {
    async fn get_secret_key(&self, id: &str) -> S3Result<SecretKey> {
        let view = match self.0.recent_view().filter(|it| it.keys.contains_key(id)) {
            Some(view) => view,
            None => self.0.refresh().await?,
        };
        Ok(view
            .keys
            .get(id)
            .ok_or_else(unknown_key)?
            .secret
            .as_str()
            .into())
    }
}

#[async_trait::async_trait]
impl S3Access for Api {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result {
        let rights = rights(&self.0, request.credentials())?;
        keep_connection(request.extensions_mut());
        let (headers, query) = (request.headers(), parameters(request.uri()));
        check_signature(headers, &query)?;
        if let Some(bucket) = request.s3_path().get_bucket_name() {
            let (is_allowed, verb) = match *request.method() {
                Method::GET | Method::HEAD => (rights.can_read(bucket), "read"),
                _ => (rights.can_write(bucket), "write to"),
            };
            if !is_allowed {
                return Err(s3_error!(
                    AccessDenied,
                    "this key may not {verb} the bucket {bucket}"
                ));
            }
        }
        check_support(request.s3_op().name(), headers, &query)
    }
}

/// What S3 demands of a signature, and `s3s` does not. With an unsigned `x-amz-copy-source`, a
/// presigned upload could read any object.
fn check_signature(headers: &HeaderMap, query: &[(String, String)]) -> S3Result {
    let parameter = |name| query.iter().find(|it| it.0 == name).map(|it| it.1.as_str());
    let signed = match (
        text(headers, "authorization"),
        parameter("X-Amz-Signature"),
        parameter("Signature"),
    ) {
        // Version 2 signs every `x-amz-` header.
        (None, None, Some(_)) => return Ok(()),
        (None, Some(_), None) => {
            let seconds = parameter("X-Amz-Expires").and_then(|it| it.parse::<u64>().ok());
            if seconds.is_none_or(|it| it > PRESIGNED_SECONDS_MAX) {
                return Err(s3_error!(
                    AccessDenied,
                    "a presigned URL lasts at most 7 days"
                ));
            }
            parameter("X-Amz-SignedHeaders")
        }
        (Some(header), None, None) if header.starts_with("AWS4-") => header
            .split_once("SignedHeaders=")
            .and_then(|it| it.1.split(',').next()),
        // `s3s` does not check its date, so it could be replayed for ever.
        (Some(_), None, None) => return Err(unsupported("signature version 2 in a header")),
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "a request has exactly one signature"
            ));
        }
    };
    let is_signed = |name: &str| signed.unwrap_or_default().split(';').any(|it| it == name);
    let mut names = headers
        .keys()
        .map(|it| it.as_str())
        .filter(|it| *it != "x-amz-content-sha256");
    match names.find(|it| it.starts_with("x-amz-") && !is_signed(it)) {
        Some(name) => Err(s3_error!(AccessDenied, "the header {name} is not signed")),
        None => Ok(()),
    }
}

fn check_support(operation: &str, headers: &HeaderMap, query: &[(String, String)]) -> S3Result {
    let is_plain_write = matches!(
        operation,
        "PutObject" | "CopyObject" | "DeleteObject" | "DeleteBucket" | "CreateBucket"
    );
    for (name, value) in query {
        let lower = name.to_ascii_lowercase();
        let is_known = match lower.as_str() {
            "versionid" => value == "null",
            name if is_plain_write && SUBRESOURCES.contains(&name) => false,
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
        "acl" => value == b"private",
        "storage-class" => value == b"STANDARD",
        "bucket-object-lock-enabled" => value.eq_ignore_ascii_case(b"false"),
        "metadata-directive" | "tagging-directive" => matches!(value, b"COPY" | b"REPLACE"),
        "tagging" => matches!(
            operation,
            "PutObject" | "CopyObject" | "CreateMultipartUpload"
        ),
        "if-match-size" | "if-match-last-modified-time" => operation == "DeleteObject",
        "write-offset-bytes" => operation == "PutObject",
        "object-attributes" | "max-parts" | "part-number-marker" => {
            operation == "GetObjectAttributes"
        }
        "copy-source-range" => operation == "UploadPartCopy",
        "copy-source"
        | "copy-source-if-match"
        | "copy-source-if-none-match"
        | "copy-source-if-modified-since"
        | "copy-source-if-unmodified-since" => operation.contains("Copy"),
        "checksum-algorithm" | "checksum-mode" | "checksum-type" | "sdk-checksum-algorithm" => true,
        "content-sha256" | "date" | "decoded-content-length" | "mp-object-size" | "trailer" => true,
        // They ask for nothing that would be missing: there are no locks, and `te` is an offer.
        "api-version" | "user-agent" | "bypass-governance-retention" | "te" => true,
        _ if checksums::by_header(header).is_some() => {
            !operation.contains("Copy") && operation != "CreateMultipartUpload"
        }
        _ => name.starts_with("meta-"),
    }
}

#[async_trait::async_trait]
impl S3Route for Api {
    fn is_match(&self, method: &Method, uri: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        method == Method::POST && uri.path() == "/" && uri.query().is_none()
    }

    async fn call(&self, mut request: S3Request<Body>) -> Reply<Body> {
        if !rights(&self.0, request.credentials.as_ref())?.is_admin {
            return Err(s3_error!(
                AccessDenied,
                "this command needs a key that administers"
            ));
        }
        check_signature(&request.headers, &[])?;
        keep_connection(&request.extensions);
        let order = request.input.store_all_limited(64 << 10).await;
        let order = order.and_then(|it| Ok(serde_json::from_slice(&it)?));
        let order = order
            .map_err(|error| s3_error!(InvalidRequest, "this is no command of files: {error}"))?;
        Ok(S3Response::new(admin::answer(&self.0, order).await?))
    }
}
