//! Peer connections over UDP: the same handshake and checks as over TCP, and one frame per
//! datagram.
//!
//! ```text
//! datagram: sender's id u64 | ff "nio" | kind u8 | session u64 | bytes of the connection
//! ```
//!
//! A *session* stands in for a TCP connection: the dialer draws its number, and repeats its hello
//! until it is answered. The `sessions` module has that logic, and this one the socket and its
//! thread.
//!
//! Each frame travels with a ping, for an overhead of 54 bytes in all. Frames may be lost,
//! duplicated and reordered. There is no TLS.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use quorum::NodeId;

use super::sessions::{self, Arrived};
use super::{Handler, Peers, Refusal, Security, frames, lock};
use crate::file::take;
use crate::net::send_datagram;

/// Follows the sender's id in each datagram. A datagram without it is refused.
const MARKER: &[u8] = b"\xffnio";

type Sessions = sessions::Sessions<Port>;

/// The sending side of the socket, which puts this node's id before each datagram.
#[derive(Debug)]
struct Port {
    socket: Arc<UdpSocket>,
    own: NodeId,
}

impl sessions::Port for Port {
    type Remote = SocketAddr;

    fn shown(remote: &SocketAddr) -> SocketAddr {
        *remote
    }

    fn send_in_session(&mut self, remote: &SocketAddr, kind: u8, number: u64, bytes: &[u8]) {
        let own = self.own.value().to_le_bytes();
        let datagram = [&own, MARKER, &[kind], &number.to_le_bytes(), bytes].concat();
        // A failed send counts as packet loss.
        let _ = send_datagram(&*self.socket, &datagram, *remote);
    }
}

/// A running transport. Dropping it joins its thread and closes its socket.
#[derive(Debug)]
pub struct Transport {
    sender: Sender,
    thread: Option<JoinHandle<()>>,
}

/// Sends frames from any thread. It drops them once the transport is dropped.
#[derive(Clone, Debug)]
pub struct Sender(Arc<Mutex<Option<Sessions>>>);

impl Transport {
    /// Starts the thread on a bound socket. `handler` is given the sender, so that it can answer.
    /// Host names are resolved on that thread, and each attempt to dial takes a name's next
    /// address.
    ///
    /// # Errors
    ///
    /// The settings ask for TLS or [do not allow](super::Settings::check_listen) the socket's
    /// address, or the system gives no thread.
    pub fn start<H: Handler>(
        peers: &Peers,
        socket: UdpSocket,
        handler: impl FnOnce(Sender) -> H,
    ) -> io::Result<Self> {
        if !matches!(
            peers.settings().security,
            Security::Loopback | Security::Insecure
        ) {
            let why = "TLS needs TCP; use that transport";
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        peers.note_listening(socket.local_addr()?)?;

        // The thread runs the timers between two reads, so a read must not block for long.
        socket.set_read_timeout(Some(peers.settings().tick() / 4))?;
        let socket = Arc::new(socket);
        let port = Port {
            socket: Arc::clone(&socket),
            own: peers.identity().node,
        };
        let sessions = Sessions::new(peers, port, crate::random()?);
        let sender = Sender(Arc::new(Mutex::new(Some(sessions))));

        let mut handler = handler(sender.clone());
        let shared = sender.clone();
        let peers = peers.clone();
        let run = move || run(&peers, &socket, &shared, &mut handler).unwrap_or(());
        let thread = Some(thread::Builder::new().name("udp".into()).spawn(run)?);
        Ok(Self { sender, thread })
    }

    /// The handle through which any thread sends frames.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        if let Some(mut sessions) = lock(&self.sender.0).take() {
            sessions.close();
            wake(&sessions.port.socket);
        }
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, that was reported where it happened.
            let _ = thread.join();
        }
    }
}

impl Sender {
    /// Sends a frame, which has to fit into a datagram. Up to 16 frames wait for a handshake.
    pub fn send(&self, to: NodeId, frame: &[u8]) {
        self.with(|sessions| {
            // Only the transport's thread can ask the handler for the address of a new node.
            if sessions.send(Instant::now(), to, frame) {
                wake(&sessions.port.socket);
            }
        });
    }

    /// Calls `act` with the sessions locked. Returns `None` once the transport is dropped.
    fn with<T>(&self, act: impl FnOnce(&mut Sessions) -> T) -> Option<T> {
        lock(&self.0).as_mut().map(act)
    }
}

/// Ends the thread's wait, by sending an empty datagram to its own socket. If that is lost, the
/// wait times out.
fn wake(socket: &UdpSocket) {
    if let Ok(mut own) = socket.local_addr() {
        if own.ip().is_unspecified() {
            own.set_ip(match own {
                SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
                SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
            });
        }
        let _ = send_datagram(socket, &[], own);
    }
}

/// Dials `node` from the address `local`. While its name is being looked up, the node stays due.
fn dial(sessions: &mut Sessions, node: NodeId, name: Option<&str>, local: SocketAddr) {
    let now = Instant::now();
    let mut addresses = Vec::new();
    if let Some((dialer, name)) = sessions.dialer(node).zip(name) {
        match dialer.poll_addresses(now, name, Waker::noop()) {
            Poll::Ready(Ok(found)) => addresses.extend_from_slice(found.as_slice()),
            Poll::Ready(Err(_)) => {}
            Poll::Pending => return,
        }
    }
    // An IPv4 socket cannot send to an IPv6 address.
    addresses.retain(|address| address.is_ipv4() || local.is_ipv6());
    sessions.dial(now, node, &addresses);
}

/// The transport's thread. It returns when the node stops or the transport is dropped. The result
/// is always `None`; the `Option` only lets `?` end the loop.
///
/// The handler is called without the lock on the sessions, so that it can send.
fn run(
    peers: &Peers,
    socket: &UdpSocket,
    shared: &Sender,
    handler: &mut dyn Handler,
) -> Option<()> {
    let mut buffer = vec![0; 1 << 16];
    let mut arrived = Vec::new();
    let local = socket.local_addr().ok()?;
    loop {
        // Run the timers, and dial the nodes that are due.
        for node in shared.with(|sessions| sessions.handle_timeout(Instant::now()))? {
            let name = handler.address(node);
            shared.with(|sessions| dial(sessions, node, name.as_deref(), local))?;
        }

        if let Some(stop) = peers.stop() {
            handler.handle_stop(stop);
            return None;
        }

        // An error is a timeout, or the report of an earlier datagram that could not be delivered.
        let Ok((len, remote)) = socket.recv_from(&mut buffer) else {
            continue;
        };
        let now = Instant::now();
        let mut rest = &buffer[..len];
        // The session names the sender, so its id is skipped.
        let Some(_sender) = take::<8>(&mut rest) else {
            continue;
        };

        let Some(mut rest) = rest.strip_prefix(MARKER) else {
            let refusal = Refusal::NotAPeer.to_string();
            peers.complaints().warn(now, remote.ip(), &refusal);
            peers.state().refusals += 1;
            continue;
        };

        // The marker is followed by the kind (1 byte) and the session's number (8 bytes).
        let Some([kind, number @ ..]) = take::<9>(&mut rest) else {
            continue;
        };

        let header = (kind, u64::from_le_bytes(number));
        arrived.clear();
        match shared
            .with(|sessions| sessions.handle_message(now, remote, header, rest, &mut arrived))?
        {
            Arrived::Nothing => {}
            Arrived::Hello(session, peer) => {
                let verdict = handler.handle_hello(&peer, remote);
                shared.with(|sessions| sessions.answer(now, session, verdict))?;
            }
            Arrived::Frames(from) => {
                frames(&arrived).for_each(|frame| handler.handle_frame(from, frame))
            }
        }
    }
}
