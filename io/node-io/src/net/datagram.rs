//! Sends UDP datagrams so that a machine that is switched off does not hold up the other peers.
//!
//! # The problem
//!
//! Linux queues the datagrams for a silent neighbour while it asks for that neighbour's hardware
//! address, 3 s at a time, and charges them to the socket. By default one such queue
//! (`unres_qlen_bytes`) is as large as the socket's send buffer, so nothing leaves for any peer.
//! A larger buffer is no cure: with a `wmem_max` of 212,992, it can only be doubled.
//!
//! # The idea
//!
//! A datagram that finds the buffer full leaves through a *spare* socket, which lives for this one
//! datagram. It shares the address and the port (`SO_REUSEPORT`), so the peer sees no difference.
//! The kernel drops the oldest datagrams of a full queue, which bounds the memory.
//!
//! The spare socket is connected to a port that sends nothing, so that the kernel delivers nothing
//! to it. Only a datagram that arrives between its `bind` and its `connect` can be lost.

use std::io;
use std::net::SocketAddr;

use socket2::SockRef;

use super::keepalive::Socket;

/// Sends a datagram from a bound UDP socket of `std`, `mio` or tokio. Use it in place of `send_to`
/// if one socket serves several peers.
///
/// On Linux, datagrams for a machine that is switched off wait for ARP, and fill the socket's send
/// buffer. This call does not wait for room there. It sends through a temporary socket with the
/// same address, port and device, and sets `SO_REUSEPORT` for a moment to bind it. Other options,
/// such as a firewall mark, do not apply to that datagram. On other systems it is a plain
/// `send_to`.
///
/// A slow link therefore does not slow the caller down either. The kernel drops what exceeds the
/// interface's queue, so limit the frames in flight, as the protocols of Quorate do.
///
/// # Errors
///
/// The operating system's error, which is `WouldBlock` if the buffer is full and no other socket
/// could send. Treat it as a lost datagram.
pub fn send_datagram(socket: &impl Socket, datagram: &[u8], to: SocketAddr) -> io::Result<()> {
    send(&SockRef::from(socket), datagram, to).map(drop)
}

#[cfg(not(target_os = "linux"))]
fn send(socket: &socket2::Socket, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
    socket.send_to(datagram, &to.into())
}

#[cfg(target_os = "linux")]
fn send(socket: &socket2::Socket, datagram: &[u8], to: SocketAddr) -> io::Result<usize> {
    /// It has this value on all architectures.
    const MSG_DONTWAIT: i32 = 0x40;

    let send_from =
        |it: &socket2::Socket| it.send_to_with_flags(datagram, &to.into(), MSG_DONTWAIT);
    match send_from(socket) {
        Err(full) if full.kind() == io::ErrorKind::WouldBlock => {
            send_from(&spare(socket, to).map_err(|_| full)?)
        }
        sent => sent,
    }
}

/// A socket that has the address of `socket`, an empty send buffer, and receives nothing.
#[cfg(target_os = "linux")]
fn spare(socket: &socket2::Socket, mut peer: SocketAddr) -> io::Result<socket2::Socket> {
    /// The port of the discard service, which never answers (RFC 863).
    const SILENT_PORT: u16 = 9;

    let own = socket.local_addr()?;
    let spare = socket2::Socket::new(own.domain(), socket2::Type::DGRAM, None)?;
    if own.is_ipv6() {
        spare.set_only_v6(socket.only_v6()?)?;
    }
    if let Some(device) = socket.device()? {
        spare.bind_device(Some(&device))?;
    }
    // Both sockets need this option for the `bind`.
    spare.set_reuse_port(true)?;
    with_shared_port(socket, || spare.bind(&own))?;
    // This sends nothing. It also selects the source address, so it names the peer's machine.
    peer.set_port(SILENT_PORT);
    spare.connect(&peer.into())?;
    Ok(spare)
}

/// Runs `bind` while `socket` has `SO_REUSEPORT`. If the option stayed, another program of the same
/// user could bind the port too.
#[cfg(target_os = "linux")]
fn with_shared_port(
    socket: &socket2::Socket,
    bind: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    use std::sync::{Mutex, PoisonError};

    /// Without it, a second thread would take the first one's option for the user's, and keep it.
    static OPTION: Mutex<()> = Mutex::new(());

    let _alone = OPTION.lock().unwrap_or_else(PoisonError::into_inner);
    let was_shared = socket.reuse_port()?;
    socket.set_reuse_port(true)?;
    let bound = bind();
    socket.set_reuse_port(was_shared)?;
    bound
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::UdpSocket;
    use std::thread;

    use super::*;

    #[test]
    fn port_is_exclusive_again_after_two_threads_have_shared_it() {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let socket = SockRef::from(&socket);
        let bind = || {
            thread::yield_now();
            assert!(socket.reuse_port()?);
            Ok(())
        };
        thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| (0..300).for_each(|_| with_shared_port(&socket, bind).unwrap()));
            }
        });
        assert!(!socket.reuse_port().unwrap());
    }
}
