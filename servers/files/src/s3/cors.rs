//! Cross-origin requests from browsers (CORS): the S3 handlers for a bucket's rules, and the two
//! functions that `gate` calls to apply them, [`preflight`] and [`expose`].
//!
//! A rule grants no right. It only lets a page send a request and read the response, and that
//! request still needs a signature. A preflight has no signature, so its answer must not show
//! whether a bucket exists. The rules are read for each request, so a change takes effect at once
//! on all servers.

use hyper::header::{HeaderName, HeaderValue, VARY};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use s3s::dto::{self, CORSRule};
use s3s::xml::{Deserialize as _, Deserializer};
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};

use super::headers::{set, text};
use super::lists::{configure, setting};
use super::{Reply, bad_request, checksums};
use crate::Error;
use crate::metadata::Setting;
use crate::server::Node;

/// The most headers that a preflight may ask for. Each is compared with each pattern, and a
/// preflight needs no signature, so its work must be bounded.
const REQUESTED_HEADERS_MAX: usize = 100;
const RULES_MAX: usize = 100;
const DOCUMENT_BYTES_MAX: usize = 64 << 10;
const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

/// Validates a rule before it is stored.
fn check(rule: &CORSRule) -> S3Result {
    let headers = rule.allowed_headers.iter().flatten();
    let mut patterns = rule.allowed_origins.iter().chain(headers);
    let mut exposed = rule.expose_headers.iter().flatten();
    let is_method = |method: &String| METHODS.contains(&method.as_str());
    let fault = if !rule.allowed_methods.iter().all(is_method) {
        "an AllowedMethod is GET, HEAD, PUT, POST or DELETE"
    } else if patterns.any(|pattern| pattern.matches('*').count() > 1) {
        "an AllowedOrigin or AllowedHeader has at most one *"
    } else if exposed.any(|name| name.contains('*') || HeaderName::try_from(name).is_err()) {
        "an ExposeHeader is the name of one header, without *"
    } else if rule.max_age_seconds.is_some_and(i32::is_negative) {
        "MaxAgeSeconds cannot be negative"
    } else {
        return Ok(());
    };
    Err(s3_error!(InvalidRequest, "{fault}"))
}

/// Parses the XML of a bucket's rules. `s3s` has already parsed it once, so a failure is an
/// internal error.
fn parse(document: &str) -> S3Result<Vec<CORSRule>> {
    let parsed = dto::CORSConfiguration::deserialize(&mut Deserializer::new(document.as_bytes()));
    Ok(parsed
        .map_err(|error| s3_error!(error, InternalError))?
        .cors_rules)
}

pub(super) async fn put_bucket_cors(
    node: &Node,
    request: S3Request<dto::PutBucketCorsInput>,
) -> Reply<dto::PutBucketCorsOutput> {
    let document = String::from_utf8(checksums::document(&request)?);
    let document = document.map_err(|_| s3_error!(MalformedXML, "the rules are not UTF-8"))?;
    let rules = parse(&document)?;
    if rules.len() > RULES_MAX || document.len() > DOCUMENT_BYTES_MAX {
        return Err(s3_error!(
            InvalidRequest,
            "a bucket has at most {RULES_MAX} CORS rules, in 64 KiB"
        ));
    }
    rules.iter().try_for_each(check)?;
    configure(node, request.input.bucket, Setting::Cors, Some(document)).await
}

pub(super) async fn get_bucket_cors(
    node: &Node,
    request: S3Request<dto::GetBucketCorsInput>,
) -> Reply<dto::GetBucketCorsOutput> {
    let document = setting(node, &request.input.bucket, Setting::Cors).await?;
    let document = document
        .ok_or_else(|| s3_error!(NoSuchCORSConfiguration, "the bucket has no CORS rules"))?;
    let cors_rules = Some(parse(&document)?);
    Ok(S3Response::new(dto::GetBucketCorsOutput { cors_rules }))
}

pub(super) async fn delete_bucket_cors(
    node: &Node,
    request: S3Request<dto::DeleteBucketCorsInput>,
) -> Reply<dto::DeleteBucketCorsOutput> {
    configure(node, request.input.bucket, Setting::Cors, None).await
}

/// Whether `text` matches a pattern with at most one `*`.
fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        Some((head, tail)) => text
            .strip_prefix(head)
            .is_some_and(|rest| rest.ends_with(tail)),
        None => pattern == text,
    }
}

/// A request from a web page, or in a preflight, the request that the page is about to send.
pub(super) struct CrossOrigin {
    bucket: String,
    origin: String,
    method: String,
    /// The header names that a preflight asks for, in lower case.
    headers: Vec<String>,
}

impl CrossOrigin {
    /// Extracts the cross-origin part of a request. Returns `None` if the request has no origin, or
    /// is a preflight without a method or with too many headers.
    pub(super) fn of<T>(request: &Request<T>, bucket: &str) -> Option<Self> {
        let header = |name| text(request.headers(), name);
        let (method, headers) = match *request.method() {
            Method::OPTIONS => (
                header("access-control-request-method")?,
                header("access-control-request-headers").unwrap_or_default(),
            ),
            ref method => (method.as_str(), ""),
        };
        if headers.split(',').count() > REQUESTED_HEADERS_MAX {
            return None;
        }

        let headers = headers
            .split(',')
            .map(|name| name.trim().to_ascii_lowercase());
        Some(Self {
            origin: header("origin")?.to_owned(),
            bucket: bucket.to_owned(),
            method: method.to_owned(),
            headers: headers.filter(|name| !name.is_empty()).collect(),
        })
    }

    fn is_allowed_by(&self, rule: &CORSRule) -> bool {
        let is_allowed = |header: &String| {
            let mut patterns = rule.allowed_headers.iter().flatten();
            patterns.any(|pattern| matches(&pattern.to_ascii_lowercase(), header))
        };
        let mut origins = rule.allowed_origins.iter();
        rule.allowed_methods.contains(&self.method)
            && origins.any(|pattern| matches(pattern, &self.origin))
            && self.headers.iter().all(is_allowed)
    }

    /// Returns the `access-control-*` response headers of the first matching rule. Fails with 403
    /// if no rule matches.
    async fn grant(&self, node: &Node) -> S3Result<HeaderMap> {
        let rules = match setting(node, &self.bucket, Setting::Cors).await {
            // A missing bucket must look like one without rules.
            Ok(None) | Err(Error::NoSuchBucket) => Vec::new(),
            Ok(Some(document)) => parse(&document)?,
            Err(error) => return Err(error.into()),
        };
        let Some(rule) = rules.into_iter().find(|rule| self.is_allowed_by(rule)) else {
            let why = "no CORS rule of the bucket allows this origin, method and headers";
            let mut error = bad_request("AccessForbidden", why);
            error.set_status_code(StatusCode::FORBIDDEN);
            return Err(error);
        };

        // Browsers do not accept credentials together with `*`.
        let (origin, credentials) = if rule.allowed_origins.iter().any(|pattern| pattern == "*") {
            ("*", "")
        } else {
            (self.origin.as_str(), "true")
        };
        let exposed = rule.expose_headers.unwrap_or_default();
        let seconds = rule.max_age_seconds.map(|age| age.to_string());

        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("allow-origin", origin),
            ("allow-credentials", credentials),
            ("allow-methods", &rule.allowed_methods.join(", ")),
            ("allow-headers", &self.headers.join(", ")),
            ("expose-headers", &exposed.join(", ")),
            ("max-age", &seconds.unwrap_or_default()),
        ] {
            if !value.is_empty() {
                set(&mut headers, &format!("access-control-{name}"), value)?;
            }
        }
        Ok(headers)
    }
}

/// Answers `OPTIONS`.
pub(super) async fn preflight(
    node: &Node,
    cross_origin: Option<CrossOrigin>,
) -> S3Result<Response<Body>> {
    let why = "OPTIONS needs the headers Origin and Access-Control-Request-Method";
    let cross_origin = cross_origin.ok_or_else(|| bad_request("BadRequest", why))?;
    let mut response = Response::default();
    *response.headers_mut() = cross_origin.grant(node).await?;
    Ok(response)
}

/// Adds the headers that let a web page read a response, if a rule allows that. The response may be
/// an error.
pub(super) async fn expose(
    node: &Node,
    cross_origin: Option<CrossOrigin>,
    headers: &mut HeaderMap,
) {
    // `Vary` is needed even without an origin. Otherwise a cache could serve this response, which
    // lacks the CORS headers, to a web page (Fetch standard, "CORS protocol and HTTP caches").
    headers.insert(VARY, HeaderValue::from_static("Origin"));
    if let Some(cross_origin) = cross_origin {
        headers.extend(cross_origin.grant(node).await.unwrap_or_default());
    }
}
