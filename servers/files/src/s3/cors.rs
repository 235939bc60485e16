//! Cross-origin requests from browsers: a bucket's rules, preflights, and the headers of responses.
//!
//! A rule grants no right. It only lets a page send a request and read the response, and that
//! request still needs a signature. A preflight has none, so its answer does not show whether a
//! bucket exists. The rules are read for each request, so a change counts at once on all servers.

use hyper::header::{HeaderName, HeaderValue, VARY};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use s3s::dto::{self, CORSRule};
use s3s::xml::{Deserialize as _, Deserializer};
use s3s::{Body, S3Request, S3Response, S3Result, s3_error};

use super::headers::{set, text};
use super::lists::{configure, setting};
use super::{Reply, bad_request, checksums};
use crate::Error;
use crate::names::Setting;
use crate::server::Node;

/// A preflight needs no signature, and each of its headers is compared with each pattern.
const REQUESTED_HEADERS_MAX: usize = 100;
const RULES_MAX: usize = 100;
const DOCUMENT_BYTES_MAX: usize = 64 << 10;
const METHODS: [&str; 5] = ["GET", "HEAD", "PUT", "POST", "DELETE"];

fn check(rule: &CORSRule) -> S3Result {
    let headers = rule.allowed_headers.iter().flatten();
    let mut patterns = rule.allowed_origins.iter().chain(headers);
    let mut exposed = rule.expose_headers.iter().flatten();
    let is_method = |it: &String| METHODS.contains(&it.as_str());
    let fault = if !rule.allowed_methods.iter().all(is_method) {
        "an AllowedMethod is GET, HEAD, PUT, POST or DELETE"
    } else if patterns.any(|it| it.matches('*').count() > 1) {
        "an AllowedOrigin or AllowedHeader has at most one *"
    } else if exposed.any(|it| it.contains('*') || HeaderName::try_from(it).is_err()) {
        "an ExposeHeader is the name of one header, without *"
    } else if rule.max_age_seconds.is_some_and(i32::is_negative) {
        "MaxAgeSeconds cannot be negative"
    } else {
        return Ok(());
    };
    Err(s3_error!(InvalidRequest, "{fault}"))
}

fn parse(document: &str) -> S3Result<Vec<CORSRule>> {
    let parsed = dto::CORSConfiguration::deserialize(&mut Deserializer::new(document.as_bytes()));
    Ok(parsed
        .map_err(|it| s3_error!(it, InternalError))?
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

fn matches(pattern: &str, text: &str) -> bool {
    match pattern.split_once('*') {
        Some((head, tail)) => text.strip_prefix(head).is_some_and(|it| it.ends_with(tail)),
        None => pattern == text,
    }
}

/// What a page does, or in a preflight, what it is about to do.
pub(super) struct CrossOrigin {
    bucket: String,
    origin: String,
    method: String,
    /// In lower case.
    headers: Vec<String>,
}

impl CrossOrigin {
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
        let headers = headers.split(',').map(|it| it.trim().to_ascii_lowercase());
        Some(Self {
            origin: header("origin")?.to_owned(),
            bucket: bucket.to_owned(),
            method: method.to_owned(),
            headers: headers.filter(|it| !it.is_empty()).collect(),
        })
    }

    fn is_allowed_by(&self, rule: &CORSRule) -> bool {
        let is_allowed = |header: &String| {
            let mut patterns = rule.allowed_headers.iter().flatten();
            patterns.any(|it| matches(&it.to_ascii_lowercase(), header))
        };
        let mut origins = rule.allowed_origins.iter();
        rule.allowed_methods.contains(&self.method)
            && origins.any(|it| matches(it, &self.origin))
            && self.headers.iter().all(is_allowed)
    }

    /// The headers that the first matching rule gives to the response.
    async fn grant(&self, node: &Node) -> S3Result<HeaderMap> {
        let rules = match setting(node, &self.bucket, Setting::Cors).await {
            Ok(None) | Err(Error::NoSuchBucket) => Vec::new(),
            Ok(Some(document)) => parse(&document)?,
            Err(error) => return Err(error.into()),
        };
        let Some(rule) = rules.into_iter().find(|it| self.is_allowed_by(it)) else {
            let why = "no CORS rule of the bucket allows this origin, method and headers";
            let mut error = bad_request("AccessForbidden", why);
            error.set_status_code(StatusCode::FORBIDDEN);
            return Err(error);
        };
        // Browsers do not accept credentials together with `*`.
        let (origin, credentials) = match rule.allowed_origins.iter().any(|it| it == "*") {
            true => ("*", ""),
            false => (self.origin.as_str(), "true"),
        };
        let exposed = rule.expose_headers.unwrap_or_default();
        let seconds = rule.max_age_seconds.map(|it| it.to_string());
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
pub(super) async fn preflight(node: &Node, asked: Option<CrossOrigin>) -> S3Result<Response<Body>> {
    let why = "OPTIONS needs the headers Origin and Access-Control-Request-Method";
    let asked = asked.ok_or_else(|| bad_request("BadRequest", why))?;
    let mut response = Response::default();
    *response.headers_mut() = asked.grant(node).await?;
    Ok(response)
}

/// Lets the page read a response, which may be an error, if a rule allows that.
pub(super) async fn expose(node: &Node, asked: Option<CrossOrigin>, headers: &mut HeaderMap) {
    // Also without an origin, or a cache would give that response to a page (Fetch, "CORS
    // protocol and HTTP caches").
    headers.insert(VARY, HeaderValue::from_static("Origin"));
    if let Some(asked) = asked {
        headers.extend(asked.grant(node).await.unwrap_or_default());
    }
}
