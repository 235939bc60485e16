//! Decides whether an S3 request names its bucket in the host name (`BUCKET.DOMAIN/KEY`, the
//! virtual-hosted style) or in the path (`DOMAIN/BUCKET/KEY`, the path style).
//!
//! If the host name is below a `--domain` of the server, the bucket is in the host name. Otherwise
//! it is in the path. So if a client uses the virtual-hosted style with a domain that the server
//! does not know, the start of its key would be taken for the bucket. To prevent that, [`check`]
//! refuses a request that could mean either of two buckets, which is when all of these hold:
//!
//! - Its host name begins with a bucket that exists, and that its access key may read.
//! - Its path does not begin with that bucket.
//! - Neither the servers' own host names nor the query show that it is in path style.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use hyper::{HeaderMap, Method, Uri};
use s3s::access::S3AccessContext;
use s3s::host::{S3Host, VirtualHost};
use s3s::path::{ParseS3PathError, S3Path, check_bucket_name, parse_virtual_hosted_style};
use s3s::{S3ErrorCode, S3Result, s3_error};

use super::headers::{parameters, text};
use super::{Api, lists};
use crate::lock;
use crate::metadata::Rights;
use crate::server::Node;

/// How long reads may assume that a bucket still does not exist. This saves each of them a query.
const ABSENCE_AGE_MAX: Duration = Duration::from_secs(1);
/// Only requests about a whole bucket have these parameters.
const BUCKET_PARAMETERS: [&str; 10] = [
    "cors",
    "delete",
    "delimiter",
    "list-type",
    "location",
    "marker",
    "max-keys",
    "prefix",
    "versioning",
    "versions",
];

/// The meaning of a `Host` header.
enum Host {
    /// An IP address, or a `--domain` itself.
    Plain,
    /// `BUCKET.DOMAIN` for some `--domain`. Holds the bucket.
    Bucket(String),
    /// Any other host name, in lower case and without the port.
    Unknown(String),
}

fn classify(node: &Node, header: &str) -> Host {
    let name = header.split(':').next().unwrap_or_default();
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    let domains = &node.options.domain;
    if name.starts_with('[') || name.parse::<std::net::IpAddr>().is_ok() || domains.contains(&name)
    {
        return Host::Plain;
    }

    // If several domains match, the longest one wins, which leaves the shortest bucket name.
    let buckets = domains
        .iter()
        .filter_map(|domain| name.strip_suffix(domain)?.strip_suffix('.'));
    match buckets.min_by_key(|bucket| bucket.len()) {
        Some(bucket) => Host::Bucket(bucket.to_owned()),
        None => Host::Unknown(name),
    }
}

impl S3Host for Api {
    fn parse_host_header<'a>(&'a self, header: &'a str) -> S3Result<VirtualHost<'a>> {
        Ok(match classify(&self.0, header) {
            Host::Bucket(bucket) => VirtualHost::new(header).with_bucket(bucket),
            Host::Plain | Host::Unknown(_) => VirtualHost::new(header),
        })
    }
}

/// Parses the bucket and the key as `s3s` will. This is done in advance because `s3s` refuses
/// invalid ones without saying why.
pub(super) fn path(node: &Node, headers: &HeaderMap, uri: &Uri) -> S3Result<S3Path> {
    let bucket = match classify(node, text(headers, "host").unwrap_or_default()) {
        Host::Bucket(bucket) => Some(bucket),
        Host::Plain | Host::Unknown(_) => None,
    };
    let path = urlencoding::decode(uri.path()).unwrap_or_default();
    parse_virtual_hosted_style(bucket.as_deref(), &path).map_err(|error| match error {
        ParseS3PathError::InvalidBucketName => s3_error!(
            InvalidBucketName,
            "a bucket's name has 3 to 63 lower-case letters, digits, and inner hyphens or dots; \
             it is in the path, unless the host name is below the server's --domain"
        ),
        ParseS3PathError::KeyTooLong => s3_error!(KeyTooLongError, "a key has at most 1,024 bytes"),
        ParseS3PathError::InvalidPath => {
            s3_error!(InvalidURI, "a path is UTF-8, and begins with /")
        }
    })
}

/// A cache of host name prefixes that are not buckets, each with the time of its last lookup.
#[derive(Default)]
pub(crate) struct MissingBuckets(Mutex<BTreeMap<String, Instant>>);

/// Whether `host` is known to be the name of a server, from the certificate or from the servers'
/// addresses. It then does not begin with a bucket.
fn is_own_name(node: &Node, host: &str) -> bool {
    let parent = host.split_once('.').map_or("", |(_, parent)| parent);

    // A certificate for the virtual-hosted style also covers the parent domain, or has a wildcard
    // below it. The arbitrary label `0` tests for that wildcard.
    let is_certified = node.certificate.as_ref().is_some_and(|certificate| {
        certificate.has_name(host)
            && !certificate.has_name(parent)
            && !certificate.has_name(&format!("0.{parent}"))
    });

    let view = node.agent.view();
    let mut peers = view
        .servers
        .values()
        .filter_map(|server| server.profile.peer.split(':').next());
    is_certified || peers.any(|peer| peer.eq_ignore_ascii_case(host))
}

/// Whether the query makes sense only in path style. If the bucket were in the host name, `/` would
/// be a bucket and `/NAME` an object.
fn is_path_style(request: &S3AccessContext<'_>) -> bool {
    let implies_path_style = |(name, value): &(String, String)| match request.s3_path() {
        S3Path::Root => name == "max-buckets" || name == "x-id" && value == "ListBuckets",
        S3Path::Bucket { .. } => BUCKET_PARAMETERS.contains(&name.as_str()),
        S3Path::Object { .. } => false,
    };
    parameters(request.uri()).iter().any(implies_path_style)
}

/// Refuses a request in path style whose host name begins with another existing bucket, because the
/// client may have meant that bucket.
pub(super) async fn check(node: &Node, request: &S3AccessContext<'_>, rights: &Rights) -> S3Result {
    let host = text(request.headers(), "host").unwrap_or_default();
    let Host::Unknown(host) = classify(node, host) else {
        return Ok(());
    };
    if is_own_name(node, &host) || is_path_style(request) {
        return Ok(());
    }

    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);

    // If the host name and the path begin with the same bucket, as in
    // `files.example.com/files/KEY`, both readings stay within that bucket, so the request is
    // allowed. The exception is `DeleteBucket`, which may have been meant for an object.
    let in_path = request
        .s3_path()
        .get_bucket_name()
        .filter(|_| request.s3_op().name() != "DeleteBucket");
    let is_fresh = |at: &Instant| at.elapsed() < ABSENCE_AGE_MAX;

    // A bucket's name may contain dots, so every prefix that ends at a dot is a candidate.
    let prefixes = host.match_indices('.').map(|(at, _)| &host[..at]);
    let buckets = prefixes.filter(|prefix| check_bucket_name(prefix) && rights.can_read(prefix));
    let buckets = buckets.filter(|bucket| Some(*bucket) != in_path);
    let checks = buckets.map(|bucket| {
        let host = &host;
        async move {
            // Only reads trust the cache, because a write to the wrong bucket would do harm.
            if is_read
                && lock(&node.missing_buckets.0)
                    .get(bucket)
                    .is_some_and(is_fresh)
            {
                return Ok(());
            }

            let began = Instant::now();
            match lists::check_bucket(node, bucket).await {
                Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => {
                    let mut missing = lock(&node.missing_buckets.0);
                    missing.retain(|_, at| is_fresh(at));
                    missing.insert(bucket.to_owned(), began);
                    Ok(())
                }
                Err(error) => Err(error),
                Ok(()) => Err(s3_error!(
                    InvalidRequest,
                    "the host name begins with the bucket {bucket}; start the server with \
                     --domain {} if that bucket is meant, or with --domain {host} if the bucket \
                     is in the path",
                    &host[bucket.len() + 1..]
                )),
            }
        }
    });
    try_join_all(checks).await.map(drop)
}
