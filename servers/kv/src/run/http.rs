//! The port for monitoring: `/metrics`, `/livez` and `/readyz` over HTTP/1.
//!
//! - `/livez` responds as long as the thread that serves clients and peers runs. If it does not
//!   respond, the process may be restarted.
//! - `/readyz` says whether to send clients here; if not, it returns 503 and a one-line reason.
//! - `/metrics` is for Prometheus.
//!
//! The port exposes the node's health but no stored data. It limits concurrent connections, the
//! time for each and the size of the request head, and takes one request per connection, with no
//! body.

use core::convert::Infallible;
use core::time::Duration;
use std::rc::Rc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tracing::debug;

use crate::base::port::Ticket;
use crate::run::node::Node;

/// The most connections at a time.
pub const CONNECTIONS_MAX: usize = 64;
/// The reply to a plaintext client where TLS is required.
pub const NO_TLS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: 36\r\n\
    connection: close\r\n\r\nthis port takes only TLS: use https\n";
/// How long one may last.
const TIME_MAX: Duration = Duration::from_secs(10);
/// How long the head of a request may be.
const HEAD_BYTES_MAX: usize = 8 * 1024;

const PLAIN: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const EXPOSITION: HeaderValue = HeaderValue::from_static(prometheus::TEXT_FORMAT);

/// Serves a connection to its end, or until another needs its place.
pub async fn run(node: Rc<Node>, stream: impl AsyncRead + AsyncWrite + Unpin, ticket: Ticket) {
    let service = service_fn(|request: Request<Incoming>| {
        let answer = answer(&node, request.method(), request.uri().path());
        async { Ok::<_, Infallible>(answer) }
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    match timeout(TIME_MAX, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => debug!("a request for metrics failed: {error}"),
        Err(_) => debug!("a request for metrics took too long"),
    }
    drop(ticket);
}

fn answer(node: &Node, method: &Method, path: &str) -> Response<Full<Bytes>> {
    if method != Method::GET && method != Method::HEAD {
        let mut refused = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n");
        let allowed = HeaderValue::from_static("GET, HEAD");
        refused.headers_mut().insert(ALLOW, allowed);
        return refused;
    }
    match path {
        "/livez" => plain(StatusCode::OK, "ok\n"),
        "/readyz" => match node.obstacle() {
            None => plain(StatusCode::OK, "ok\n"),
            Some(text) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{text}\n")),
        },
        "/metrics" => match node.metrics() {
            Ok(text) => respond(StatusCode::OK, EXPOSITION, text),
            Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        },
        _ => plain(
            StatusCode::NOT_FOUND,
            "there are /metrics, /livez and /readyz\n",
        ),
    }
}

fn plain(status: StatusCode, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
    respond(status, PLAIN, text)
}

fn respond(status: StatusCode, kind: HeaderValue, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, kind);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
