//! An HTTP/1.1 server with optional TLS, a bounded number of connections, and a timeout for clients
//! that stall.
//!
//! It serves the S3 port and the metrics port. At the limit of connections, a new one displaces a
//! connection that has not sent a signed request yet, so unauthenticated clients cannot lock others
//! out.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use s3s::Body;
use server_kit::port::{Port, Ticket};
use tokio::io::AsyncWrite;
use tokio::net::TcpStream;
use tokio::net::tcp::WriteHalf;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::client::Socket;
use crate::s3::{Signed, StallTimer};

/// The response to a client beyond the limit of connections.
pub(super) const TOO_MANY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";
/// The buffer size of each connection. It also bounds the head of a request.
const BUFFER_BYTES: usize = 128 << 10;
/// An object's 2 KiB of user metadata may be spread over hundreds of headers.
const HEADERS_MAX: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long input is still read and discarded after the last response.
const LINGER_TIME: Duration = Duration::from_secs(2);

/// Serves the S3 port or the metrics port.
#[derive(Clone)]
pub(super) struct Server {
    pub(super) tls: Option<TlsAcceptor>,
    /// How long a client may take to send the head of a request, or may leave a response unread.
    pub(super) client_timeout: Duration,
    /// The shutdown signal. Every connection subscribes to it, and ends after its current request.
    /// So `closed` on this sender waits for all connections.
    pub(super) closing: watch::Sender<()>,
}

impl Server {
    /// Accepts connections, and passes each request to `answer`.
    pub(super) async fn serve(
        self,
        port: Port,
        answer: impl AsyncFn(Request<Incoming>) -> Response<Body> + Clone + 'static,
    ) {
        let serve = move |mut stream: TcpStream, _, ticket| {
            let server = self.clone();
            let answer = answer.clone();
            async move {
                let ticket = Cell::new(Some(ticket));
                if let Err(error) = server.handle_connection(&mut stream, &ticket, answer).await {
                    return tracing::debug!("a client's connection has ended: {error:#}");
                }
                // Closing with unread input resets the connection, and the client would miss the
                // reason why its upload was refused.
                let _ = timeout(
                    LINGER_TIME,
                    tokio::io::copy(&mut stream, &mut tokio::io::sink()),
                )
                .await;
            }
        };
        port.accept(serve).await;
    }

    /// Serves one connection until it ends. While `ticket` is `Some`, the connection counts as
    /// unauthenticated, and may be closed to make room for a new one.
    async fn handle_connection(
        &self,
        stream: &mut TcpStream,
        ticket: &Cell<Option<Ticket>>,
        answer: impl AsyncFn(Request<Incoming>) -> Response<Body>,
    ) -> anyhow::Result<()> {
        let mut closing = self.closing.subscribe();
        let signed = Signed::default();
        let stall = StallTimer::new(self.client_timeout);
        let (reader, writer) = stream.split();
        let stream = tokio::io::join(reader, TimeoutWriter { writer, stall });
        let socket: Box<dyn Socket + '_> = match &self.tls {
            Some(tls) => Box::new(timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await??),
            None => Box::new(stream),
        };

        let service = service_fn(|mut request: Request<Incoming>| {
            request.extensions_mut().insert(signed.clone());
            let response = Box::pin(answer(request));
            async { Ok::<_, Infallible>(response.await) }
        });

        let mut builder = http1::Builder::new();
        builder
            .timer(TokioTimer::new())
            .header_read_timeout(self.client_timeout)
            .max_buf_size(BUFFER_BYTES)
            .max_headers(HEADERS_MAX)
            .writev(true);

        let mut connection = pin!(builder.serve_connection(TokioIo::new(socket), service));
        loop {
            tokio::select! {
                ended = &mut connection => return Ok(ended?),
                // A request had a valid signature, so this connection is no longer displaced.
                () = signed.0.notified() => ticket.set(None),
                Ok(()) = closing.changed() => connection.as_mut().graceful_shutdown(),
            }
        }
    }
}

/// The sending half of a socket, whose writes time out if the client stops reading.
struct TimeoutWriter<'a> {
    writer: WriteHalf<'a>,
    stall: StallTimer,
}

impl AsyncWrite for TimeoutWriter<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.writer).poll_write_vectored(context, slices);
        // Linux reports a socket as writable only once a third of its send buffer is free, which
        // may take a slow client longer than the timeout. So after a timeout, try a direct write:
        // only that shows whether the client has read anything.
        self.stall.watch(context, written).map(|written| {
            written.unwrap_or_else(|| match rustix::io::writev(self.writer.as_ref(), slices) {
                Err(rustix::io::Errno::AGAIN) => Err(io::ErrorKind::TimedOut.into()),
                written => Ok(written?),
            })
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.writer).poll_shutdown(context)
    }
}
