//! One end of one connection, as a state machine: bytes and time go in, bytes and frames come out.
//!
//! The *dialer* sends a hello, and the *acceptor* answers it. After that, frames go only from the
//! dialer to the acceptor. Pings go both ways: they show that an end is alive, and carry the facts
//! that can change after the handshake, such as its cluster. A periodic tick sends the pings and
//! enforces the timeouts.
//!
//! The `tcp`, `tokio` and `udp` transports drive it. The submodules have the handshake, the parsing
//! of input, the buffers with TLS, and the sending of long frames.

mod bulk;
mod channel;
mod handshake;
mod input;

use std::io;
use std::net::SocketAddr;
use std::time::Instant;

use super::dialer::Target;
use super::settings::TICKS_PER_TIMEOUT;
use super::wire::Ping;
use super::{Closed, Greeting, Peers, Refusal};
use bulk::{Receiving, Sending};
use channel::Channel;

/// The time limit for a handshake. All limits count the ticks that this node has handled, so a
/// stall of its own closes no connection.
const HANDSHAKE_TICKS: u32 = 2 * TICKS_PER_TIMEOUT;
/// A peer that reads nothing for this long counts as dead, even if it still sends.
const STALL_TICKS: u32 = 4 * TICKS_PER_TIMEOUT;

/// The state of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Phase {
    /// The other end has not identified itself yet.
    Handshake,
    /// A dialer has passed all checks, and waits for [`Connection::accept`] or
    /// [`Connection::refuse`].
    Asked,
    /// Frames go from the dialer to the acceptor.
    Open,
    /// The connection has ended: send the rest of [`Connection::poll_output`], and close the
    /// socket.
    Closed,
}

/// Which end of the connection this is.
#[derive(Debug)]
enum Role {
    /// `own` is the hello that this end has sent.
    Dialer { own: Box<Greeting> },
    /// `ticket` is the number under which this connection holds the peer's id in `Speakers`. It is
    /// `None` until the hello has passed all checks.
    Acceptor { ticket: Option<u64> },
}

/// One end of a connection. A [`Dialer`](super::Dialer) makes the end that sends frames, and
/// [`incoming`](Self::incoming) the end that receives them.
///
/// At both ends, follow each [`handle_input`](Self::handle_input) by calling
/// [`poll_frames`](Self::poll_frames) until it returns `None`. After any call, send
/// [`poll_output`](Self::poll_output).
#[derive(Debug)]
pub struct Connection {
    peers: Peers,
    remote: SocketAddr,
    role: Role,
    phase: Phase,
    closed: Option<Closed>,
    channel: Channel,
    /// The dialer's state for the frames of `send_bulk`.
    sending: Sending,
    /// The acceptor's state for those frames.
    receiving: Receiving,
    /// Whether bytes have got from the dialer to the acceptor since the last `poll_contact`.
    has_advanced: bool,
    /// The other end's hello or answer. Its pings update the cluster and the start number in it.
    peer: Option<Greeting>,
    /// A probe ends after the acceptor's greeting, and its failures do not count as refusals.
    is_probe: bool,
    /// The dialer has taken the address from memory, because the name server gave no answer.
    pub(super) is_remembered: bool,
    /// Whether a frame or a ping has arrived since the handshake and the last tick. The first frame
    /// after a tick counts as a ping, since a dialer that sends frames leaves its pings out.
    is_heard: bool,
    /// This node's cluster at the time of the last `note_activity`.
    last_cluster: Option<crate::ClusterId>,
    /// Whether frames were sent since the last tick.
    has_sent: bool,
    /// The latest ping that was sent.
    pinged: Option<Ping>,
    /// The highest challenge that has arrived. A dialer echoes it to prove that it still runs.
    challenge: u64,
    next_tick: Instant,
    /// The ticks since input last arrived on the open connection, or since the handshake began.
    silent_ticks: u32,
    /// The ticks at which output was waiting, since the socket last took some.
    stalled_ticks: u32,
}

impl Connection {
    /// The end of a connection that was accepted from `remote`.
    pub fn incoming(now: Instant, peers: &Peers, remote: SocketAddr) -> Self {
        let mut connection = Self::new(now, peers, remote, Role::Acceptor { ticket: None });
        let secured = connection.channel.secure(peers, None);
        connection.close_on_error(now, secured.map_err(Closed::from));
        connection
    }

    /// The dialer's end of a connection to `target`, with its hello already in the output.
    /// `application` is the program's own part of the hello.
    pub(super) fn dial(now: Instant, peers: &Peers, target: Target, application: &[u8]) -> Self {
        let mut hello = peers.state().greeting(target.node, None, application);
        // No name has led here, so a stranger with the peer's name must not think itself displaced.
        if target.is_remembered
            && let Some(sighting) = &mut hello.remembers
        {
            sighting.address.clear();
        }
        let own = Box::new(hello.clone());
        let mut connection = Self::new(now, peers, target.remote, Role::Dialer { own });
        connection.is_remembered = target.is_remembered;
        connection.send_hello(now, &hello);
        connection
    }

    /// Asks whichever node is at `remote` for its [lineage](super::Lineage), and closes after the
    /// answer. Either node may have to [stop](Peers::stop) then. A node from [`Peers::open`] makes
    /// its probes by itself.
    pub fn probe(now: Instant, peers: &Peers, remote: SocketAddr) -> Self {
        let hello = peers.state().greeting(None, None, &[]);
        let own = Box::new(hello.clone());
        let mut connection = Self::new(now, peers, remote, Role::Dialer { own });
        connection.is_probe = true;
        connection.send_hello(now, &hello);
        connection
    }

    /// Turns TLS on if it is configured, and queues the hello. A failure closes the connection.
    fn send_hello(&mut self, now: Instant, hello: &Greeting) {
        let peers = self.peers.clone();
        // A node that has stopped sends no hello.
        let running = peers.stop().map_or(Ok(()), |stop| Err(Closed::Stop(stop)));
        let begun = running
            .and_then(|()| Ok(self.channel.secure(&peers, Some(hello.to))?))
            .and_then(|()| self.send_greeting(hello));
        self.close_on_error(now, begun);
    }

    fn new(now: Instant, peers: &Peers, remote: SocketAddr, role: Role) -> Self {
        Self {
            peers: peers.clone(),
            remote,
            role,
            phase: Phase::Handshake,
            closed: None,
            channel: Channel::default(),
            sending: Sending::default(),
            receiving: Receiving::default(),
            has_advanced: false,
            peer: None,
            is_probe: false,
            is_remembered: false,
            is_heard: false,
            last_cluster: None,
            has_sent: false,
            pinged: None,
            challenge: 0,
            next_tick: now + peers.settings().tick(),
            silent_ticks: 0,
            stalled_ticks: 0,
        }
    }

    /// The connection's current phase.
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Why the connection has ended, if it has.
    pub fn closed(&self) -> Option<&Closed> {
        self.closed.as_ref()
    }

    /// The other end's handshake message. It is verified in the phases `Asked` and `Open`.
    pub fn peer(&self) -> Option<&Greeting> {
        self.peer.as_ref()
    }

    /// The address of the other end's socket.
    pub fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Handles bytes from the socket. Pass at most 256 KiB at a time, and none in phase `Asked`.
    pub fn handle_input(&mut self, now: Instant, bytes: &[u8]) {
        if self.phase == Phase::Closed {
            return;
        }
        // Input does not extend the handshake's deadline, so a slow sender cannot keep it open.
        if self.phase == Phase::Open {
            self.silent_ticks = 0;
            self.has_advanced |= !self.is_dialer();
        }
        self.receiving.arrived += bytes.len() as u64;
        self.send_receipt_if_due();
        let received = self.receive(bytes).map_err(Closed::from);
        let handled = received.and_then(|()| self.advance_handshake());
        self.close_on_error(now, handled);
    }

    /// Reports that the socket was closed or has failed.
    pub fn handle_lost(&mut self, now: Instant, kind: io::ErrorKind) {
        let closed = match (&self.role, self.phase) {
            (Role::Dialer { .. }, Phase::Handshake) if self.channel.is_securing() => {
                let why = "it ended the TLS handshake; unless it is stopping, does it speak TLS?";
                Refusal::Tls(why.to_owned()).into()
            }
            (Role::Dialer { .. }, Phase::Handshake) => Closed::Unanswered,
            _ => Closed::Lost(kind),
        };
        self.close_on_error(now, Err(closed));
    }

    /// Reports that the socket has taken `len` bytes of [`poll_output`](Self::poll_output).
    pub fn handle_sent(&mut self, len: usize) {
        let len = self.channel.output.take(len).len();
        if len > 0 {
            self.stalled_ticks = 0;
            self.note_written(len);
        }
    }

    /// Sends pings and checks the timeouts, if [`poll_timeout`](Self::poll_timeout) has passed.
    pub fn handle_timeout(&mut self, now: Instant) {
        if now >= self.next_tick && self.phase != Phase::Closed {
            self.next_tick = now + self.peers.settings().tick();
            let ticked = self.tick();
            self.close_on_error(now, ticked);
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    pub fn poll_timeout(&self) -> Instant {
        self.next_tick
    }

    /// The bytes to send.
    pub fn poll_output(&self) -> &[u8] {
        self.channel.output.front()
    }

    /// Sends a [queue of frames](super::push_frame), and empties it. Frames are dropped unless this
    /// is an open connection that was dialled. Queue more only when the output is empty.
    pub fn send(&mut self, now: Instant, frames: &mut Vec<u8>) {
        if self.prepare_to_send(now) {
            self.has_sent |= !frames.is_empty();
            self.channel.send_all(frames);
        }
        frames.clear();
    }

    /// Returns whether frames may be sent. If this node's cluster has changed, it first sends a
    /// ping, so that the peer learns of the change before the first frame of that cluster.
    fn prepare_to_send(&mut self, now: Instant) -> bool {
        if self.phase == Phase::Open && self.is_dialer() {
            let checked = self.ping_if_changed();
            self.close_on_error(now, checked);
        }
        self.phase == Phase::Open && self.is_dialer()
    }

    fn is_dialer(&self) -> bool {
        matches!(self.role, Role::Dialer { .. })
    }

    /// Whether another connection has taken the place of this one.
    pub(super) fn is_replaced(&self) -> bool {
        self.check() == Err(Closed::Replaced)
    }

    /// Makes the next [`send`](Self::send) begin with a ping, for a transport that may lose pings.
    pub(super) fn forget_ping(&mut self) {
        self.pinged = None;
    }

    /// Handles a ping, or with `None` a frame that stands in for one. Either shows that the peer
    /// has accepted this node, so the peer is recorded in the history.
    fn note_activity(&mut self, ping: Option<Ping>) -> Result<(), Closed> {
        self.is_heard = true;
        if let (Some(peer), Some(ping)) = (&mut self.peer, ping) {
            peer.identity.cluster = ping.cluster.or(peer.identity.cluster);
            peer.start = ping.start;
            self.challenge = self.challenge.max(ping.challenge);
        }
        self.last_cluster = self.check()?.cluster;
        let Some(peer) = &self.peer else {
            return Ok(());
        };

        let mut state = self.peers.state();
        match self.role {
            Role::Acceptor { ticket } => {
                let ticket = ticket.unwrap_or(0);
                state
                    .speakers
                    .handle_answer(peer.node(), ticket, self.challenge);
                state.record_peer(peer, peer.start);
            }
            Role::Dialer { .. } => state.record_peer(peer, None),
        }
        Ok(())
    }

    /// Checks that the connection is still valid, and returns the contents of the next ping.
    fn check(&self) -> Result<Ping, Closed> {
        let mut state = self.peers.state();
        let mut ping = Ping {
            cluster: state.identity.cluster,
            start: state.start,
            challenge: self.challenge,
        };
        let Some(peer) = &self.peer else {
            return Ok(ping);
        };
        state.check(peer)?;
        match &self.role {
            Role::Acceptor { ticket } => {
                let challenge =
                    ticket.and_then(|ticket| state.speakers.challenge(peer.node(), ticket));
                ping.challenge = challenge.ok_or(Closed::Replaced)?;
            }
            // Pings do not carry the lineage, so one that was set late needs a new handshake.
            Role::Dialer { own } => {
                if state.is_lineage_missing_from(own) {
                    return Err(Closed::Replaced);
                }
            }
        }
        Ok(ping)
    }

    /// Checks the connection, and sends a ping.
    fn ping(&mut self) -> Result<(), Closed> {
        self.check().map(|ping| self.send_ping(ping))
    }

    /// Checks the connection, and sends a ping if its contents differ from those of the last one.
    fn ping_if_changed(&mut self) -> Result<(), Closed> {
        let ping = self.check()?;
        let is_unchanged = self.pinged == Some(ping);
        if !is_unchanged {
            self.send_ping(ping);
        }
        Ok(())
    }

    fn send_ping(&mut self, ping: Ping) {
        self.pinged = Some(ping);
        self.channel.send(&ping.encode());
    }

    /// Enforces the timeouts, and sends the receipt and the ping that are due.
    fn tick(&mut self) -> Result<(), Closed> {
        self.silent_ticks = self.silent_ticks.saturating_add(1);
        self.stalled_ticks += u32::from(!self.poll_output().is_empty());

        let silent_ticks_max = match self.phase {
            Phase::Open => TICKS_PER_TIMEOUT,
            Phase::Handshake | Phase::Asked | Phase::Closed => HANDSHAKE_TICKS,
        };
        let is_silent = self.silent_ticks > silent_ticks_max;
        if is_silent && self.phase == Phase::Handshake && !self.is_dialer() {
            return Err(Refusal::Slow.into());
        }
        if is_silent || self.stalled_ticks > STALL_TICKS {
            return Err(Closed::Silent);
        }

        self.is_heard = false;
        // A dialer that is sending frames needs no ping to show that it runs. An acceptor sends no
        // frames, so it pings at each tick.
        let is_sending = std::mem::take(&mut self.has_sent) || !self.poll_output().is_empty();
        self.flush_receipt();
        self.trim_buffers();
        match self.phase {
            Phase::Open if is_sending => self.ping_if_changed(),
            Phase::Open => self.ping(),
            Phase::Handshake | Phase::Asked | Phase::Closed => Ok(()),
        }
    }

    /// Closes the connection if `result` is an error. Only the first error counts.
    fn close_on_error(&mut self, now: Instant, result: Result<(), Closed>) {
        let (Err(closed), None) = (result, &self.closed) else {
            return;
        };
        if matches!(self.role, Role::Acceptor { .. }) && self.phase != Phase::Open {
            self.send_refusal(&closed);
        }
        #[cfg(feature = "tls")]
        if !self.is_dialer() && matches!(closed, Closed::Refused(Refusal::Tls(_))) {
            self.peers.state().trials.is_in_doubt = true;
        }
        self.log(now, &closed);
        self.release();
        self.phase = Phase::Closed;
        self.closed = Some(closed);
    }

    /// Logs why the connection has ended. The arms that do not return are counted as refusals.
    fn log(&self, now: Instant, closed: &Closed) {
        let complaints = self.peers.complaints();
        let remote = self.remote;
        let node = self.peer.as_ref().map(Greeting::node);
        self.peers.log_conflict();
        match (closed, &self.role) {
            // The program logs a stop, after it has recorded it.
            (Closed::Stop(_), _) => return,
            _ if self.is_probe => return crate::log!(debug, "probe with {remote}: {closed}"),
            // This is normal after a restart, until the peer's old connection has timed out.
            (Closed::Refused(Refusal::Busy), _) => return,
            (Closed::Refused(refusal), Role::Acceptor { .. }) => {
                let claim = node.map(|node| format!("it says that it is node {node}, but "));
                let text = format!("{}{refusal}", claim.unwrap_or_default());
                complaints.warn(now, remote.ip(), &text);
            }
            (Closed::Refused(_) | Closed::RefusedByPeer(_), Role::Dialer { own }) => {
                let name = own
                    .to
                    .map_or("the node".to_owned(), |to| format!("node {to}"));
                complaints.report(now, &format!("{name} at {remote}: {closed}"));
            }
            (Closed::Unanswered, _) => {
                let cure = "unless it is stopping, check its address; if it runs a release before \
                            3, upgrade the cluster with a full stop";
                return complaints.report(now, &format!("{remote}: {closed}; {cure}"));
            }
            _ => return crate::log!(debug, "the connection with {remote} has ended: {closed}"),
        }
        self.peers.state().refusals += 1;
    }

    /// Gives up the claim on the peer's id, so that another process with that id can connect.
    fn release(&self) {
        if let Role::Acceptor {
            ticket: Some(ticket),
        } = &self.role
            && let Some(peer) = &self.peer
        {
            self.peers.state().speakers.release(peer.node(), *ticket);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.release();
    }
}
