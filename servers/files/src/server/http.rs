//! HTTP/1.1 on a bounded port, with or without TLS, and with a timeout for clients that stall.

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
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::client::Socket;
use crate::s3::{Signed, Stall};

pub(super) const TOO_MANY: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";
/// For each connection. It also bounds the head of a request.
const BUFFER_BYTES: usize = 128 << 10;
/// 2 KiB of metadata may be hundreds of headers.
const HEADERS_MAX: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const LINGER_TIME: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Front {
    pub(super) tls: Option<TlsAcceptor>,
    pub(super) silence: Duration,
    /// Every connection subscribes to it, and ends after its request when it is told.
    pub(super) closing: watch::Sender<()>,
}

impl Front {
    pub(super) async fn serve<F>(
        self,
        port: Port,
        answer: impl Fn(Request<Incoming>) -> F + Clone + 'static,
    ) where
        F: Future<Output = Response<Body>> + 'static,
    {
        let serve = move |mut stream: TcpStream, _, ticket| {
            let (front, answer) = (self.clone(), answer.clone());
            async move {
                let ticket = Cell::new(Some(ticket));
                if let Err(error) = front.converse(&mut stream, &ticket, answer).await {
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

    async fn converse<F>(
        &self,
        stream: &mut TcpStream,
        ticket: &Cell<Option<Ticket>>,
        answer: impl Fn(Request<Incoming>) -> F,
    ) -> anyhow::Result<()>
    where
        F: Future<Output = Response<Body>>,
    {
        stream.set_nodelay(true)?;
        let (mut closing, signed) = (self.closing.subscribe(), Signed::default());
        let stream = Impatient(stream, Stall::new(self.silence));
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
            .header_read_timeout(self.silence)
            .max_buf_size(BUFFER_BYTES)
            .max_headers(HEADERS_MAX)
            .writev(true);
        let mut connection = pin!(builder.serve_connection(TokioIo::new(socket), service));
        loop {
            tokio::select! {
                ended = &mut connection => return Ok(ended?),
                () = signed.0.notified() => ticket.set(None),
                Ok(()) = closing.changed() => connection.as_mut().graceful_shutdown(),
            }
        }
    }
}

/// A socket whose writes fail if the client takes nothing.
struct Impatient<'a>(&'a mut TcpStream, Stall);

impl AsyncRead for Impatient<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, into)
    }
}

impl AsyncWrite for Impatient<'_> {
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
        let written = Pin::new(&mut self.0).poll_write_vectored(context, slices);
        // Linux reports room only once a third of the send buffer is free, which may take a slow
        // client longer than the timeout. Only a write shows whether it has taken anything.
        self.1.watch(context, written).map(|written| {
            written.unwrap_or_else(|| match rustix::io::writev(&*self.0, slices) {
                Err(rustix::io::Errno::AGAIN) => Err(io::ErrorKind::TimedOut.into()),
                written => Ok(written?),
            })
        })
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
