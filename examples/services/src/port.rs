//! A port for axum with a limit on connections, and with keepalive.
//!
//! Without the limit, clients could take the descriptors that the node needs for its log. Without
//! keepalive, the connections of vanished clients would count towards the limit for ever.

use std::io::{self, IoSlice, Write as _};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use node_io::{Complaints, net};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

const REFUSAL: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n\r\ntoo many connections\n";
/// The pause after the system has failed to accept a connection.
const ACCEPT_DELAY: Duration = Duration::from_millis(50);

pub(crate) struct Port {
    flag: &'static str,
    listener: TcpListener,
    slots: Arc<Semaphore>,
    /// Limits the rate of warnings.
    complaints: Complaints,
}

impl Port {
    pub(crate) async fn open(
        flag: &'static str,
        address: &str,
        connections_max: usize,
    ) -> Result<Self> {
        let listener = net::tokio::listen(address).await;
        let listener = listener
            .with_context(|| format!("cannot listen at {address:?}; choose another {flag}"))?;
        tracing::info!("{flag} listens at {}", listener.local_addr()?);
        Ok(Self {
            flag,
            listener,
            slots: Arc::new(Semaphore::new(connections_max)),
            complaints: Complaints::default(),
        })
    }

    /// Fails if other machines can reach the port.
    pub(crate) fn ensure_loopback(&self) -> Result<()> {
        let (flag, address) = (self.flag, self.listener.local_addr()?);
        ensure!(
            address.ip().is_loopback(),
            "{flag} has no authentication or TLS, so any client that reaches {address} could use \
             it; listen on loopback, or give --insecure if only your proxy reaches it"
        );
        Ok(())
    }

    fn warn(&self, why: &str) {
        let text = format!("{} cannot take a connection: {why}", self.flag);
        self.complaints.report(Instant::now(), &text);
    }
}

impl axum::serve::Listener for Port {
    type Io = Connection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Connection, SocketAddr) {
        loop {
            match net::tokio::accept(&self.listener).await {
                Ok((stream, remote)) => {
                    if let Ok(_slot) = Arc::clone(&self.slots).try_acquire_owned() {
                        return (Connection { stream, _slot }, remote);
                    }
                    self.warn("it has too many; close idle ones, or raise `ulimit -n`");
                    // This does not block. If it fails, the client sees the connection close.
                    let _ = stream
                        .into_std()
                        .and_then(|mut stream| stream.write_all(REFUSAL));
                }
                Err(error) => {
                    self.warn(&error.to_string());
                    tokio::time::sleep(ACCEPT_DELAY).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A stream that holds one of the port's slots.
pub(crate) struct Connection {
    stream: TcpStream,
    _slot: OwnedSemaphorePermit,
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
