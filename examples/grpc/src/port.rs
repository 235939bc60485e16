//! A port for tonic with a limit on connections, and with keepalive.
//!
//! Without the limit, clients could take the descriptors that the node needs for its log. The
//! members' machines have a limit of their own, so that clients elsewhere cannot lock them out.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_stream::{Stream, StreamExt as _};
use tonic::transport::server::{Connected, TcpConnectInfo, TcpIncoming};

/// Both limits together take half of the 1,024 descriptors that a process usually has.
const CONNECTIONS_MAX: usize = 256;
/// HTTP/2's pings do not cover a client that has vanished before its handshake.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(30);

/// Listens at `address`. A connection beyond the limit is closed at once.
pub fn open(
    address: SocketAddr,
    members: Vec<SocketAddr>,
) -> io::Result<impl Stream<Item = io::Result<Connection>>> {
    let member_slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let client_slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let admit = move |stream: TcpStream| {
        let remote = stream.peer_addr().ok()?.ip();
        let is_member = members.iter().any(|member| member.ip() == remote);
        let slots = if is_member {
            &member_slots
        } else {
            &client_slots
        };
        let _slot = Arc::clone(slots).try_acquire_owned().ok()?;
        Some(Connection { stream, _slot })
    };
    let incoming = TcpIncoming::bind(address)?
        .with_nodelay(Some(true))
        .with_keepalive(Some(KEEPALIVE_INTERVAL))
        .with_keepalive_interval(Some(KEEPALIVE_INTERVAL));
    Ok(incoming.filter_map(move |accepted| accepted.map(&admit).transpose()))
}

/// A stream that holds one of the port's slots.
pub struct Connection {
    stream: TcpStream,
    _slot: OwnedSemaphorePermit,
}

impl Connected for Connection {
    type ConnectInfo = TcpConnectInfo;

    fn connect_info(&self) -> TcpConnectInfo {
        self.stream.connect_info()
    }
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

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
