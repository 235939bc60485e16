//! Whether a request has its bucket in the host name or in the path.
//!
//! Below a `--domain` it is in the host name, and everywhere else in the path. A client that puts
//! it in another host name sends a valid request for the wrong bucket, and the two styles look the
//! same. So a request is refused if it could mean either of two buckets, and only then: its host
//! name begins with a bucket that exists and that its key may read, its path does not begin with
//! that bucket, and neither the server's own names nor the query show that it is in path style.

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
use crate::names::Rights;
use crate::server::Node;

/// For so long reads trust that a bucket does not exist, which saves each of them a query.
const ABSENCE_AGE_MAX: Duration = Duration::from_secs(1);
/// Only requests about a whole bucket have these parameters.
const BUCKET_PARAMETERS: &str =
    "cors delete delimiter list-type location marker max-keys prefix versioning versions";

enum Host {
    /// An IP address, or a `--domain` itself.
    Plain,
    Bucket(String),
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
    let buckets = domains
        .iter()
        .filter_map(|it| name.strip_suffix(it)?.strip_suffix('.'));
    match buckets.min_by_key(|it| it.len()) {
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

/// The bucket and the key, as `s3s` will read them. It refuses wrong ones without saying why.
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

/// When the beginnings of recent host names were last found to be no buckets.
#[derive(Default)]
pub(crate) struct Absences(Mutex<BTreeMap<String, Instant>>);

/// Whether the operator has given this name to a server, so that it is not `BUCKET.ENDPOINT`.
fn is_own_name(node: &Node, host: &str) -> bool {
    let parent = host.split_once('.').map_or("", |it| it.1);
    // A certificate for buckets in host names also has a wildcard, or the endpoint's name.
    let is_certified = node.certificate.as_ref().is_some_and(|it| {
        it.has_name(host) && !it.has_name(parent) && !it.has_name(&format!("0.{parent}"))
    });
    let view = node.agent.view();
    let mut peers = (view.servers.values()).filter_map(|it| it.profile.peer.split(':').next());
    is_certified || peers.any(|it| it.eq_ignore_ascii_case(host))
}

/// Whether the query contradicts a bucket in the host name, with which the path would be a key.
fn is_path_style(request: &S3AccessContext<'_>) -> bool {
    let shows_it = |(name, value): &(String, String)| match request.s3_path() {
        S3Path::Root => name == "max-buckets" || name == "x-id" && value == "ListBuckets",
        S3Path::Bucket { .. } => BUCKET_PARAMETERS.split(' ').any(|it| it == name),
        S3Path::Object { .. } => false,
    };
    parameters(request.uri()).iter().any(shows_it)
}

/// Refuses a request that may mean the bucket with which its host name begins.
pub(super) async fn check(node: &Node, request: &S3AccessContext<'_>, rights: &Rights) -> S3Result {
    let host = text(request.headers(), "host").unwrap_or_default();
    let Host::Unknown(host) = classify(node, host) else {
        return Ok(());
    };
    if is_own_name(node, &host) || is_path_style(request) {
        return Ok(());
    }
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    // The bucket `files` at files.example.com stays usable: both readings stay within it.
    let in_path =
        (request.s3_path().get_bucket_name()).filter(|_| request.s3_op().name() != "DeleteBucket");
    let is_fresh = |at: &Instant| at.elapsed() < ABSENCE_AGE_MAX;
    let beginnings = host.match_indices('.').map(|(at, _)| &host[..at]);
    let buckets = beginnings.filter(|it| check_bucket_name(it) && rights.can_read(it));
    let checks = buckets.filter(|it| Some(*it) != in_path).map(|bucket| {
        let host = &host;
        async move {
            if is_read && lock(&node.absences.0).get(bucket).is_some_and(is_fresh) {
                return Ok(());
            }
            let began = Instant::now();
            match lists::check_bucket(node, bucket).await {
                Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => {
                    let mut absences = lock(&node.absences.0);
                    absences.retain(|_, at| is_fresh(at));
                    absences.insert(bucket.to_owned(), began);
                    Ok(())
                }
                Err(error) => Err(error),
                Ok(_) => Err(s3_error!(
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
