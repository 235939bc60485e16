//! The entry point of the S3 API. `server::http` passes each request to [`S3Handler::answer`],
//! which prepares it for the crate `s3s`, lets `s3s` authenticate and route it, and corrects the
//! response where `s3s` differs from S3.
//!
//! Only a CORS preflight is answered without `s3s` and its check of the signature. A connection is
//! reused only if the client and the server agree on where the next request and its response begin.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_RANGE, CONTENT_TYPE, EXPECT, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, S3Error, S3Result, s3_error};
use tokio::sync::Notify;
use tokio::time::{Sleep, sleep};

use super::cors::{self, CrossOrigin};
use super::headers::text;
use super::request_body::{FREE_BYTES, RequestBody, XML_BYTES_MAX};
use super::{Api, controls, hosts, rewrite, unsupported};
use crate::lock;
use crate::server::Node;
use crate::server::buffers::with_permit;

/// A request extension that is notified when the request has a valid signature. Its connection then
/// counts as authenticated, and is no longer closed to make room for new ones.
#[derive(Clone, Default)]
pub(crate) struct Signed(pub(crate) Arc<Notify>);

/// A timer that runs while a socket makes no progress.
pub(crate) struct StallTimer {
    timeout: Duration,
    timer: Option<Pin<Box<Sleep>>>,
}

impl StallTimer {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            timer: None,
        }
    }

    /// Passes on the result of a poll, or returns `None` once it has been pending for the whole
    /// timeout.
    pub(crate) fn watch<T>(&mut self, context: &mut Context<'_>, poll: Poll<T>) -> Poll<Option<T>> {
        if poll.is_ready() {
            self.timer = None;
            return poll.map(Some);
        }
        let timer = self
            .timer
            .get_or_insert_with(|| Box::pin(sleep(self.timeout)));
        ready!(timer.as_mut().poll(context));
        self.timer = None;
        Poll::Ready(None)
    }
}

/// The S3 service of one server.
#[derive(Clone)]
pub(crate) struct S3Handler {
    node: Arc<Node>,
    service: S3Service,
}

/// Builds the service of `s3s`. A signature need not list the headers `from_query`, because it
/// covers the parameters that they were made from.
fn service(node: &Arc<Node>, from_query: Vec<String>) -> S3Service {
    let mut config = S3Config::default();
    config.xml_max_body_size = XML_BYTES_MAX;
    // The handlers have the same limit, and advise an upload in parts.
    config.put_object_max_size = None;
    // Presigned URLs may be of version 2, which does not sign the parameter `x-id`. So that
    // parameter must not choose the operation.
    config.enable_sig_v2 = true;
    config.operation_id_routing = false;
    config.unsigned_amz_header_allowlist = from_query;

    let api = Api(Arc::clone(node));
    let mut builder = S3ServiceBuilder::new(api.clone());
    builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
    builder.set_auth(api.clone());
    builder.set_access(api.clone());
    builder.set_host(api.clone());
    builder.set_route(api);
    builder.build()
}

impl S3Handler {
    pub(crate) fn new(node: &Arc<Node>) -> Self {
        Self {
            node: Arc::clone(node),
            service: service(node, Vec::new()),
        }
    }

    /// Answers one request. Every failure becomes an error response.
    pub(crate) async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        let (mut head, body) = request.into_parts();
        rewrite::join_repeated(&mut head.headers);
        let request_body = RequestBody::new(&self.node, &head, body);
        let method = head.method.clone();
        let uri = head.uri.clone();
        let request = Request::from_parts(head, Body::http_body(request_body.clone()));
        // hyper sends no `100 Continue` for an empty body, and botocore then misreads its next
        // response. So such a connection is closed below.
        let lacks_continue = request_body.has_ended() && request.headers().contains_key(EXPECT);

        let path = hosts::path(&self.node, request.headers(), &uri);
        let bucket = path.as_ref().ok().and_then(|path| path.get_bucket_name());
        let mut cross_origin = CrossOrigin::of(&request, bucket.unwrap_or_default());
        let response = match path {
            Err(error) => Err(error),
            Ok(_) if method == Method::OPTIONS => {
                cors::preflight(&self.node, cross_origin.take()).await
            }
            Ok(_) => self.call(request, &request_body).await,
        };
        let mut response = response
            .or_else(S3Error::to_http_response)
            .unwrap_or_else(|_| {
                let mut response = Response::default();
                *response.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
                response
            });

        cors::expose(&self.node, cross_origin, response.headers_mut()).await;

        // The handlers set `Content-Range` as a plain header, so `s3s` has left the status at 200.
        if response.status() == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }

        // An unread rest of the body must not be taken for the next request.
        if lacks_continue || !request_body.has_ended() {
            response
                .headers_mut()
                .insert(CONNECTION, HeaderValue::from_static("close"));
        }

        let status = response.status().as_u16();
        let id = add_request_id(&mut response);
        // Log only the path: the query may have a signature.
        tracing::debug!("request {id}: {method} {:?}: {status}", uri.path());
        *lock(&self.node.counters)
            .responses
            .entry(status)
            .or_default() += 1;
        response
    }

    /// Passes a request through `s3s`, and corrects the XML of its response.
    async fn call(
        &self,
        request: Request<Body>,
        request_body: &RequestBody,
    ) -> S3Result<Response<Body>> {
        let method = request.method().clone();
        let pool = &self.node.buffers.documents;
        if method == Method::POST {
            // `s3s` would read a whole form into memory before it looks for a signature.
            let is_form = |value: &HeaderValue| {
                value
                    .as_bytes()
                    .to_ascii_lowercase()
                    .starts_with(b"multipart/form-data")
            };
            if request.headers().get(CONTENT_TYPE).is_some_and(is_form) {
                return Err(unsupported("an upload from an HTML form"));
            }
        }

        let (mut head, body) = request.into_parts();
        let from_query = rewrite::head(&Api(Arc::clone(&self.node)), &mut head).await?;
        let mut request = Request::from_parts(head, body);
        let wants_attributes = request.headers().contains_key("x-amz-object-attributes");
        request.extensions_mut().insert(request_body.clone());

        let response = if from_query.is_empty() {
            self.service.call(request).await
        } else {
            service(&self.node, from_query).call(request).await
        };
        // `s3s` would report a failure to read the body as an internal error.
        request_body.take_failure()?;
        let mut response = response.map_err(|error| s3_error!(InternalError, "{error:?}"))?;

        // Correct the XML that `s3s` has generated. A stored object of this content type is left
        // alone, because its body is a stream, for which `bytes` returns `None`.
        if text(response.headers(), "content-type") == Some("application/xml")
            && let Some(xml) = response.body().bytes().filter(|xml| !xml.is_empty())
        {
            let mut xml = controls::escape(xml);
            // In the response to `GetObjectAttributes`, and only there, an ETag has no quotes.
            if wants_attributes {
                xml = String::from_utf8_lossy(&xml)
                    .replace("<ETag>\"", "<ETag>")
                    .replace("\"</ETag>", "</ETag>")
                    .into();
            }
            // Large XML counts against the pool until it has been sent.
            let permit = pool.try_take(xml.len().saturating_sub(FREE_BYTES))?;
            *response.body_mut() = with_permit(xml, permit).into();
        }
        Ok(response)
    }
}

/// Adds a random request id to a response's headers, and to its XML if it is an error. Returns the
/// id, for the log.
fn add_request_id(response: &mut Response<Body>) -> u64 {
    let id = node_io::random().unwrap_or(0);
    response.headers_mut().insert("x-amz-request-id", id.into());

    let body = response.body().bytes();
    if let Some(error) = body.as_ref().and_then(|xml| xml.strip_suffix(b"</Error>")) {
        let end = format!("<RequestId>{id}</RequestId></Error>");
        *response.body_mut() = [error, end.as_bytes()].concat().into();
    }
    id
}
