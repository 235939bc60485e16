//! Authentication and authorization: a request must be signed by an access key with rights to its
//! bucket. The crate `s3s` verifies the signature, and calls the traits that are implemented here
//! before it calls a handler.
//!
//! Every `x-amz-` header that has an effect must be signed, as a header or as a query parameter.
//! Keys are looked up in the *view*, the server's cached copy of a part of the metadata. So a
//! removed key works until the view is refreshed, which takes two seconds at most.
//!
//! Administrative requests, `POST /`, are routed here too, and need an admin key.

use std::collections::BTreeSet;

use hyper::header::HeaderValue;
use hyper::http::Extensions;
use hyper::{HeaderMap, Method, Uri};
use s3s::access::{S3Access, S3AccessContext};
use s3s::auth::{Credentials, S3Auth, SecretKey};
use s3s::route::S3Route;
use s3s::{Body, S3Error, S3Request, S3Response, S3Result, s3_error};

use super::headers::{check_numbers, parameters, text};
use super::rewrite::{field, query_headers};
use super::{Api, Reply, Signed, hosts, support, unsupported};
use crate::metadata::Rights;
use crate::server::{Node, admin};

const PRESIGNED_SECONDS_MAX: u64 = 7 * 86_400;

/// The rights of the key that has signed a request, according to the cached view.
pub(super) fn rights(node: &Node, credentials: Option<&Credentials>) -> S3Result<Rights> {
    let credentials =
        credentials.ok_or_else(|| s3_error!(AccessDenied, "every request must be signed"))?;
    let rights = node
        .agent
        .view()
        .keys
        .get(&credentials.access_key)
        .map(|key| key.rights.clone());
    rights.ok_or_else(unknown_key)
}

fn unknown_key() -> S3Error {
    s3_error!(
        InvalidAccessKeyId,
        "the cluster has no such key; see `files key list`"
    )
}

/// Marks the request's connection as authenticated. At the limit of connections, only
/// unauthenticated ones are closed to make room.
fn keep_connection(extensions: &Extensions) {
    if let Some(signed) = extensions.get::<Signed>() {
        signed.0.notify_one();
    }
}

#[async_trait::async_trait]
impl S3Auth for Api {
    async fn get_secret_key(&self, id: &str) -> S3Result<SecretKey> {
        // A key that the cached view lacks may have just been added.
        let view = match self
            .0
            .recent_view()
            .filter(|view| view.keys.contains_key(id))
        {
            Some(view) => view,
            None => match self.0.io.disputed_metadata().await {
                // The operator needs a backup now. Any request that reads the metadata fails.
                Some(metadata) => self.0.agent.cache(metadata.view),
                None => self.0.refresh().await?,
            },
        };
        let key = view.keys.get(id).ok_or_else(unknown_key)?;
        Ok(key.secret.as_str().into())
    }
}

#[async_trait::async_trait]
impl S3Access for Api {
    async fn check(&self, request: &mut S3AccessContext<'_>) -> S3Result {
        let rights = rights(&self.0, request.credentials())?;
        keep_connection(request.extensions_mut());

        let headers = request.headers();
        let query = parameters(request.uri());
        check_signature(headers, &query)?;
        // The token of a presigned URL has become a header too. Some clients send an empty one.
        if text(headers, "x-amz-security-token").is_some_and(|token| !token.is_empty()) {
            return Err(s3_error!(
                InvalidToken,
                "files has no temporary credentials; unset AWS_SESSION_TOKEN"
            ));
        }
        hosts::check(&self.0, request, &rights).await?;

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
        check_numbers(headers)?;
        support::check(request.s3_op().name(), headers, &query)
    }
}

/// Makes the checks of a signature that S3 requires, and does not rely on `s3s` for any of them.
/// For example, with an unsigned `x-amz-copy-source`, a presigned upload could read any object.
fn check_signature(headers: &HeaderMap, query: &[(String, String)]) -> S3Result {
    // A value that is not UTF-8 cannot be signed.
    let is_binary = |value: &HeaderValue| str::from_utf8(value.as_bytes()).is_err();
    let mut amz_headers = headers
        .iter()
        .filter(|(name, _)| name.as_str().starts_with("x-amz-"));
    if let Some((name, _)) = amz_headers.find(|(_, value)| is_binary(value)) {
        return Err(s3_error!(InvalidArgument, "the header {name} is not UTF-8"));
    }

    // Find the kind of signature, and the list of the headers that it covers.
    let parameter = |name| {
        query
            .iter()
            .find(|pair| pair.0 == name)
            .map(|pair| pair.1.as_str())
    };
    let signed = match (
        text(headers, "authorization"),
        parameter("X-Amz-Signature"),
        parameter("Signature"),
    ) {
        // A presigned URL of version 2. It signs every `x-amz-` header, but `s3s` leaves a repeated
        // parameter such as `?tagging` out of the signature.
        (None, None, Some(_)) => {
            let mut names = BTreeSet::new();
            return match query.iter().find(|pair| !names.insert(&pair.0)) {
                Some((name, _)) => Err(s3_error!(InvalidArgument, "{name:?} is repeated")),
                None => Ok(()),
            };
        }
        // A presigned URL of version 4.
        (None, Some(_), None) => {
            let seconds = parameter("X-Amz-Expires").and_then(|value| value.parse::<u64>().ok());
            if seconds.is_none_or(|seconds| seconds > PRESIGNED_SECONDS_MAX) {
                return Err(s3_error!(
                    AccessDenied,
                    "a presigned URL lasts at most 7 days"
                ));
            }
            parameter("X-Amz-SignedHeaders")
        }
        // An `Authorization` header of version 4. The algorithm is checked here because `s3s`
        // accepts any word in its place, even one that looks like a `SignedHeaders=` field.
        (Some(header), None, None)
            if header.split_ascii_whitespace().next() == Some("AWS4-HMAC-SHA256") =>
        {
            field(header, "SignedHeaders=")
        }
        // Version 2 is accepted only in presigned URLs.
        (Some(_), None, None) => {
            return Err(unsupported(
                "a signature in a header, other than AWS4-HMAC-SHA256",
            ));
        }
        _ => {
            return Err(s3_error!(
                InvalidArgument,
                "a request has exactly one signature"
            ));
        }
    };

    // Require every `x-amz-` header to be signed. Those that were given as query parameters are
    // signed with the query.
    let in_query = query_headers(query);
    let in_query = in_query.iter().map(|(name, _)| name.as_str());
    let signed: BTreeSet<_> = in_query.chain(signed.unwrap_or("").split(';')).collect();
    let mut names = headers
        .keys()
        .map(|name| name.as_str())
        .filter(|name| *name != "x-amz-content-sha256");
    match names.find(|name| name.starts_with("x-amz-") && !signed.contains(name)) {
        Some(name) => Err(s3_error!(AccessDenied, "the header {name} is not signed")),
        None => Ok(()),
    }
}

/// The administrative requests of the command line: `POST /` with an `AdminRequest` in JSON.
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

        let body = request.input.store_all_limited(64 << 10).await;
        let parsed = body.and_then(|json| Ok(serde_json::from_slice(&json)?));
        let admin_request = parsed
            .map_err(|error| s3_error!(InvalidRequest, "this is no command of files: {error}"))?;
        Ok(S3Response::new(
            admin::answer(&self.0, admin_request).await?,
        ))
    }
}
