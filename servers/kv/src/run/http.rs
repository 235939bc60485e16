//! The port for monitoring: `/metrics`, `/livez`, `/readyz` and `/ok-to-stop` over HTTP/1.
//!
//! - `/livez` responds as long as the thread that serves clients and peers runs. If it does not
//!   respond, the process may be restarted.
//! - `/readyz` says whether to send clients here; if not, it returns 503 and a one-line reason.
//! - `/ok-to-stop` answers [that question](crate::io::ok_to_stop) for this node, in the same way.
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
use crate::io::access::Access;
use crate::io::ok_to_stop;
use crate::run::node::Node;

/// The limit on concurrent connections.
pub const CONNECTIONS_MAX: usize = 64;
/// The reply to a plaintext client where TLS is required.
pub const NO_TLS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: 36\r\n\
    connection: close\r\n\r\nthis port takes only TLS: use https\n";
/// How long a connection may last.
const TIME_MAX: Duration = Duration::from_secs(10);
/// The limit on the head of a request.
const HEAD_BYTES_MAX: usize = 8 * 1024;

const PLAIN: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
/// The content type of Prometheus's text format.
const EXPOSITION: HeaderValue = HeaderValue::from_static(prometheus::TEXT_FORMAT);

/// Serves one connection until it ends, times out, or is evicted to make room for another.
pub async fn run(
    node: Rc<Node>,
    access: Access,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    ticket: Ticket,
) {
    let service = service_fn(|request: Request<Incoming>| {
        let (node, access) = (&node, &access);
        async move { Ok::<_, Infallible>(answer(node, access, &request).await) }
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
    // The ticket is held to the end, so that the port may evict this connection at any time.
    drop(ticket);
}

/// Routes a request by its path. `access` holds the credentials that `/ok-to-stop` needs to query
/// the nodes as a client.
async fn answer(
    node: &Node,
    access: &Access,
    request: &Request<Incoming>,
) -> Response<Full<Bytes>> {
    let method = request.method();
    if method != Method::GET && method != Method::HEAD {
        let mut refused = plain(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n");
        let allowed = HeaderValue::from_static("GET, HEAD");
        refused.headers_mut().insert(ALLOW, allowed);
        return refused;
    }

    match request.uri().path() {
        "/livez" => plain(StatusCode::OK, "ok\n"),
        "/readyz" => match node.obstacle() {
            None => plain(StatusCode::OK, "ok\n"),
            Some(text) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{text}\n")),
        },
        "/ok-to-stop" => match ask_ok_to_stop(node, access, request.uri().query()).await {
            Ok(()) => plain(StatusCode::OK, "ok\n"),
            Err(error) => plain(StatusCode::SERVICE_UNAVAILABLE, format!("{error:#}\n")),
        },
        "/metrics" => match node.metrics() {
            Ok(text) => respond(StatusCode::OK, EXPOSITION, text),
            Err(error) => plain(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        },
        _ => plain(
            StatusCode::NOT_FOUND,
            "there are /metrics, /livez, /readyz and /ok-to-stop\n",
        ),
    }
}

/// Asks whether this node may be stopped, by connecting to its own client port. The error says why
/// it may not be.
async fn ask_ok_to_stop(node: &Node, access: &Access, query: Option<&str>) -> anyhow::Result<()> {
    let small_groups = server_kit::health::small_groups(query).map_err(anyhow::Error::msg)?;
    let own_address = node.look(|engine| engine.settings().client()).parse();
    let own_address = own_address.map_err(anyhow::Error::msg)?;
    let access = Access {
        tls: node.tls().map(|tls| tls.for_nodes().1.into()),
        ..access.clone()
    };

    let id = Some(node.id().value());
    ok_to_stop::ask(&own_address, &access, id, small_groups)
        .await
        .map(drop)
}

fn plain(status: StatusCode, text: impl Into<Bytes>) -> Response<Full<Bytes>> {
    respond(status, PLAIN, text)
}

fn respond(
    status: StatusCode,
    content_type: HeaderValue,
    text: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, content_type);
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}
