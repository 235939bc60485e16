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

use core::time::Duration;
use std::rc::Rc;

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE};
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

const PLAIN: &str = "text/plain; charset=utf-8";

/// Serves one connection until it ends, times out, or is evicted to make room for another.
pub async fn run(
    node: Rc<Node>,
    access: Access,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    ticket: Ticket,
) {
    let service = service_fn(|request| answer(&node, &access, request));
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
    request: Request<Incoming>,
) -> hyper::http::Result<Response<Full<Bytes>>> {
    let verdict = |obstacle: Option<String>| match obstacle {
        None => (StatusCode::OK, "ok\n".into()),
        Some(text) => (StatusCode::SERVICE_UNAVAILABLE, text + "\n"),
    };
    let is_allowed = [Method::GET, Method::HEAD].contains(request.method());
    let mut content_type = PLAIN;
    let (status, text) = match request.uri().path() {
        _ if !is_allowed => (StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD\n".into()),
        "/livez" => verdict(None),
        "/readyz" => verdict(node.obstacle()),
        "/ok-to-stop" => {
            let asked = ask_ok_to_stop(node, access, request.uri().query()).await;
            verdict(asked.err().map(|error| format!("{error:#}")))
        }
        "/metrics" => match node.metrics() {
            Ok(text) => {
                content_type = prometheus::TEXT_FORMAT;
                (StatusCode::OK, text)
            }
            Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        },
        _ => (
            StatusCode::NOT_FOUND,
            "there are /metrics, /livez, /readyz and /ok-to-stop\n".into(),
        ),
    };

    let mut response = Response::builder()
        .status(status)
        .header(CONTENT_TYPE, content_type)
        .header(CACHE_CONTROL, "no-store");
    if !is_allowed {
        response = response.header(ALLOW, "GET, HEAD");
    }
    response.body(text.into())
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

    let id = Some(node.id.value());
    ok_to_stop::ask(&own_address, &access, id, small_groups)
        .await
        .map(drop)
}
