//! Non-blocking sockets for the reactor of `peer::tcp`.

use std::io;
use std::net::SocketAddr;

use mio::net::{TcpListener, TcpStream};

use super::prepare;

/// Takes a waiting connection.
pub(crate) fn accept(listener: &TcpListener) -> io::Result<(TcpStream, SocketAddr)> {
    listener.accept().inspect(|(stream, _)| prepare(stream))
}

/// Begins to connect. Call [`finish_connect`] when the socket is writable.
pub(crate) fn connect(remote: SocketAddr) -> io::Result<TcpStream> {
    TcpStream::connect(remote)
}

/// The outcome of [`connect`]. The error is `NotConnected` while it is still in progress.
pub(crate) fn finish_connect(stream: &TcpStream) -> io::Result<()> {
    if let Some(error) = stream.take_error()? {
        return Err(error);
    }
    stream.peer_addr()?;
    // Windows refuses options while a socket connects.
    prepare(stream);
    Ok(())
}
