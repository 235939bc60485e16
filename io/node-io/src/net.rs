//! Opens TCP sockets, for peers and for clients, so that they outlast a failing name server and do
//! not outlast their other end. It also sends UDP datagrams.
//!
//! | Problem | Remedy |
//! |---|---|
//! | A machine that loses power closes no connection. | Every socket has a [`Keepalive`]. |
//! | Lookups fail or lag, although no address has changed. | A [`Resolver`] remembers where a peer was verified. |
//! | One address of a name does not answer. | `tokio::connect` dials the next one beside it. |
//! | A machine's own name is a loopback address there. | [`Loopback`] recognises and explains that. |
//! | Datagrams for a machine that is off fill a UDP socket. | [`send_datagram`] sends past them. |
//!
//! The transports of [`peer`](crate::peer) use this module by themselves. A service uses it for its
//! own ports. Nagle's algorithm is off on all these sockets, so write whole messages.
//!
//! ```
//! # use std::time::Duration;
//! let listener = node_io::net::listen("127.0.0.1:0")?;
//! let client = node_io::net::connect_blocking(listener.local_addr()?, Duration::from_secs(5))?;
//! let (_stream, remote) = node_io::net::accept_blocking(&listener)?;
//! assert_eq!(remote, client.local_addr()?);
//! # std::io::Result::Ok(())
//! ```

#[cfg(not(target_family = "wasm"))]
mod datagram;
#[cfg(not(target_family = "wasm"))]
mod keepalive;
mod loopback;
#[cfg(all(feature = "tcp", not(target_family = "wasm")))]
pub(crate) mod mio;
mod resolver;
#[cfg(feature = "tokio")]
pub mod tokio;

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::time::Duration;

#[cfg(not(target_family = "wasm"))]
pub use datagram::send_datagram;
#[cfg(not(target_family = "wasm"))]
pub use keepalive::Keepalive;
pub use loopback::Loopback;
pub(crate) use loopback::is_loopback;
pub use resolver::{Addresses, Resolver};

/// Listens at the first of these addresses that is free.
///
/// # Errors
///
/// The operating system's error for the last address.
pub fn listen(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    TcpListener::bind(address)
}

/// Waits for a connection, which gets [`Keepalive::Client`].
///
/// # Errors
///
/// The operating system's error. A lack of descriptors may last, so pause before the next call.
pub fn accept_blocking(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    listener.accept().inspect(|(stream, _)| prepare(stream))
}

/// Connects to `remote` within `timeout`. The socket gets [`Keepalive::Client`].
///
/// # Errors
///
/// The connection was refused, or the time is up.
pub fn connect_blocking(remote: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    TcpStream::connect_timeout(&remote, timeout).inspect(prepare)
}

/// Sets the options that every socket has.
#[cfg(not(target_family = "wasm"))]
fn prepare(stream: &impl keepalive::Socket) {
    // These fail only if the connection has ended, which its next read or write reports.
    let _ = socket2::SockRef::from(stream).set_tcp_nodelay(true);
    let _ = Keepalive::Client.apply(stream);
}

#[cfg(target_family = "wasm")]
fn prepare(_: &TcpStream) {}

/// Sends a datagram.
///
/// # Errors
///
/// The platform's error.
#[cfg(target_family = "wasm")]
pub fn send_datagram(socket: &std::net::UdpSocket, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
    socket.send_to(bytes, to).map(drop)
}
