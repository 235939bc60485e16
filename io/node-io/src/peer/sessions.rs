//! Peer connections over a *carrier* of single messages, which may lose, duplicate and reorder
//! them: UDP, or a transport of the application. This is not a stable API.
//!
//! A *session* stands in for a TCP connection. The dialer picks its number, and each message
//! carries it. Only the hello and its answer are repeated when they are lost.
//!
//! Each session wraps a `Connection`, which does the handshake and the pings. `Sessions` does no
//! I/O: the carrier feeds it messages and the time, and sends through its `Port`.

mod apart;

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Instant;

use quorum::NodeId;

use super::handler::{HANDSHAKES_MAX, UNUSED_TIMEOUTS};
use super::{Closed, Connection, Dialer, Greeting, Peers, Phase, push_frame};
use crate::sorted::SortedMap;

/// The limit on frames that wait for the handshake with one node.
const WAITING_FRAMES_MAX: usize = 16;
/// The session with a member that is dialled on demand ends after this many timeouts without a
/// frame, which is as long as a handshake may take.
const ON_DEMAND_TIMEOUTS: u32 = 2;

/// The dialer's hello. This and the next five constants are the kinds of messages.
pub const HELLO: u8 = 0;
/// The dialer's frames and pings.
const FRAMES: u8 = 1;
/// The dialer ends its session.
const BYE: u8 = 2;
/// The acceptor's answer to a hello.
pub const ANSWER: u8 = 3;
/// The acceptor's pings.
const PINGS: u8 = 4;
/// The acceptor does not know the session.
const UNKNOWN: u8 = 5;

/// What a received message means for the program.
#[derive(Debug)]
pub enum Arrived {
    /// The program has nothing to do.
    Nothing,
    /// The dialer of the session with this number waits for an [answer](Sessions::answer).
    Hello(u64, Box<Greeting>),
    /// Any frames from this node are in the caller's buffer.
    Frames(NodeId),
}

/// The sending side of a carrier. It chooses the format of the messages.
pub trait Port {
    /// The destination of a message.
    type Remote: Clone + PartialEq;
    /// Whether frames bypass the connection, and go through [`send_apart`](Self::send_apart).
    const SENDS_APART: bool = false;

    /// The address under which a destination appears in the log.
    fn shown(remote: &Self::Remote) -> SocketAddr;
    /// Sends a message of this `kind` in the session `number`.
    fn send_in_session(&mut self, remote: &Self::Remote, kind: u8, number: u64, bytes: &[u8]);
    /// Sends a frame with a mark of its session, for [`Sessions::accepts_apart`].
    fn send_apart(&mut self, _remote: &Self::Remote, _number: u64, _frame: &[u8]) {}
}

/// One end of one session.
#[derive(Debug)]
struct Session<Remote> {
    number: u64,
    remote: Remote,
    connection: Connection,
    /// The hello or the answer, which may have to be repeated.
    greeting: Vec<u8>,
}

impl<Remote> Session<Remote> {
    const fn new(number: u64, remote: Remote, connection: Connection) -> Self {
        Session {
            number,
            remote,
            connection,
            greeting: Vec::new(),
        }
    }

    /// Sends the hello or the answer. The first call takes it from the connection, and later calls
    /// repeat it.
    fn send_greeting(&mut self, port: &mut impl Port<Remote = Remote>, kind: u8) {
        if self.greeting.is_empty() {
            self.greeting = self.connection.poll_output().to_vec();
            self.connection.handle_sent(self.greeting.len());
        }
        if !self.greeting.is_empty() {
            port.send_in_session(&self.remote, kind, self.number, &self.greeting);
        }
    }

    /// Sends the connection's output as one message.
    fn flush(&mut self, port: &mut impl Port<Remote = Remote>, kind: u8) {
        let output = self.connection.poll_output();
        if !output.is_empty() {
            port.send_in_session(&self.remote, kind, self.number, output);
            self.connection.handle_sent(output.len());
        }
    }

    /// Passes a message's bytes to the connection, and appends the resulting frames to `frames`.
    fn receive(&mut self, now: Instant, bytes: &[u8], frames: &mut Vec<u8>) {
        self.connection.handle_input(now, bytes);
        while let Some(arrived) = self.connection.poll_frames(now) {
            frames.extend_from_slice(arrived);
        }

        // The bytes end with a whole frame or ping. Otherwise the connection cannot go on.
        if self.connection.has_partial_input() {
            self.connection.handle_lost(now, ErrorKind::InvalidData);
        }
    }
}

/// The state for sending to one node, across its successive sessions.
#[derive(Debug)]
struct Outgoing<Remote> {
    dialer: Dialer,
    session: Option<Session<Remote>>,
    next_dial: Instant,
    /// Selects the address of the next dial, among those that the node's name resolves to.
    attempts: usize,
    /// The frames that wait for the handshake.
    waiting: Vec<Vec<u8>>,
    /// When a frame was last sent to the node, or it was last seen among the members.
    used: Instant,
}

impl<Remote> Outgoing<Remote> {
    /// Sends a frame in the open session, or else queues it.
    fn send<P: Port<Remote = Remote>>(&mut self, now: Instant, port: &mut P, frame: &[u8]) {
        let is_open = |session: &&mut Session<_>| session.connection.phase() == Phase::Open;
        match self.session.as_mut().filter(is_open) {
            Some(session) if P::SENDS_APART => session.send_apart(now, port, frame),
            Some(session) => {
                let mut frames = Vec::new();
                push_frame(&mut frames, &[frame]);
                // Any earlier datagram may have been lost, so each frame travels with a ping.
                session.connection.forget_ping();
                session.connection.send(now, &mut frames);
                session.flush(port, FRAMES);
            }
            None if self.waiting.len() < WAITING_FRAMES_MAX => self.waiting.push(frame.to_vec()),
            None => {}
        }
    }

    /// Sends the session's output and the waiting frames. If the session has closed, schedules the
    /// next dial instead, and drops those frames.
    fn advance(&mut self, now: Instant, port: &mut impl Port<Remote = Remote>) {
        if let Some(session) = &mut self.session {
            session.flush(port, FRAMES);
            if let Some(closed) = session.connection.closed() {
                self.next_dial = now + self.dialer.handle_closed(closed);
                self.session = None;
                self.waiting.clear();
            }
        }
        for frame in std::mem::take(&mut self.waiting) {
            self.send(now, port, &frame);
        }
    }
}

/// All sessions of a node, in both directions.
#[derive(Debug)]
pub struct Sessions<P: Port> {
    peers: Peers,
    /// The carrier.
    pub port: P,
    own: NodeId,
    /// The number of the last dialled session. It begins at a random value, so that the sessions of
    /// different processes do not collide.
    last_number: u64,
    /// When the sessions' timers are checked next.
    next_sweep: Instant,
    /// The accepted sessions, by their number.
    incoming: SortedMap<u64, Session<P::Remote>>,
    outgoing: SortedMap<NodeId, Outgoing<P::Remote>>,
    /// The probes that wait for their answers.
    probes: Vec<Session<P::Remote>>,
    /// The number of each member's last accepted session, if that has timed out. Its pings may only
    /// have waited behind a long frame that travels apart, and is still to arrive.
    timed_out: SortedMap<NodeId, u64>,
}

impl<P: Port> Sessions<P> {
    /// Starts without sessions. `random` has to differ from one process to the next.
    pub fn new(peers: &Peers, port: P, random: u64) -> Self {
        Self {
            peers: peers.clone(),
            port,
            own: peers.identity().node,
            last_number: random,
            next_sweep: Instant::now(),
            incoming: SortedMap::new(),
            outgoing: SortedMap::new(),
            probes: Vec::new(),
            timed_out: SortedMap::new(),
        }
    }

    /// Ends the dialled sessions. The peers are told, so that they need not wait before they accept
    /// this node's next process.
    pub fn close(&mut self) {
        let dialled = std::mem::take(&mut self.outgoing).into_iter();
        for session in dialled.filter_map(|(_, outgoing)| outgoing.session) {
            self.port
                .send_in_session(&session.remote, BYE, session.number, &[]);
        }
    }

    /// Sends or queues a frame. Returns `true` if the node has to be dialled first, for which the
    /// caller should run [`handle_timeout`](Self::handle_timeout) now.
    pub fn send(&mut self, now: Instant, to: NodeId, frame: &[u8]) -> bool {
        let is_new = !self.outgoing.contains_key(&to);
        if is_new {
            if self.outgoing.len() >= self.peers.state().members.len() + HANDSHAKES_MAX {
                // Too many non-members are being dialled, so the frame is dropped.
                return false;
            }
            self.keep_outgoing(now, to);
            self.next_sweep = now;
        }
        if let Some(outgoing) = self.outgoing.get_mut(&to) {
            outgoing.used = now;
            outgoing.send(now, &mut self.port, frame);
        }
        is_new
    }

    /// Adds a node to those that are dialled, or marks it as still in use.
    fn keep_outgoing(&mut self, now: Instant, node: NodeId) {
        if node != self.own {
            let outgoing = self.outgoing.entry(node).or_insert_with(|| Outgoing {
                dialer: Dialer::new(&self.peers, Some(node)),
                session: None,
                next_dial: now,
                attempts: 0,
                waiting: Vec::new(),
                used: now,
            });
            outgoing.used = now;
        }
    }

    /// Runs the timers of all sessions, and returns the nodes that are to be dialled.
    pub fn handle_timeout(&mut self, now: Instant) -> Vec<NodeId> {
        if now < self.next_sweep {
            return Vec::new();
        }
        self.next_sweep = now + self.peers.settings().tick() / 8;

        // Members are dialled even while there are no frames for them.
        let members = self.peers.state().members.clone();
        for node in members.iter() {
            if self.peers.state().is_kept_connected(*node) {
                self.keep_outgoing(now, *node);
            }
        }

        self.incoming.retain(|_, session| {
            session.connection.handle_timeout(now);
            session.flush(&mut self.port, PINGS);
            if session.connection.closed() == Some(&Closed::Silent)
                && let Some(peer) = session.connection.peer().map(Greeting::node)
                && members.contains(&peer)
            {
                self.timed_out.insert(peer, session.number);
            }
            session.connection.phase() != Phase::Closed
        });

        let timeout = self.peers.settings().timeout;
        self.outgoing.retain(|node, outgoing| {
            if let Some(session) = &mut outgoing.session
                && now >= session.connection.poll_timeout()
            {
                session.connection.handle_timeout(now);
                if session.connection.phase() == Phase::Handshake {
                    // The hello or its answer may have been lost.
                    session.send_greeting(&mut self.port, HELLO);
                }
            }
            outgoing.advance(now, &mut self.port);
            let timeouts = if members.contains(node) {
                ON_DEMAND_TIMEOUTS
            } else {
                UNUSED_TIMEOUTS
            };
            now.saturating_duration_since(outgoing.used) < timeout.saturating_mul(timeouts)
        });

        self.outgoing
            .iter()
            .filter(|(_, outgoing)| outgoing.session.is_none() && now >= outgoing.next_dial)
            .map(|(node, _)| *node)
            .collect()
    }

    /// The dialer for `node`, while frames are sent to it.
    pub(super) fn dialer(&mut self, node: NodeId) -> Option<&mut Dialer> {
        Some(&mut self.outgoing.get_mut(&node)?.dialer)
    }

    /// Begins a session with `node` at the next of its addresses, or backs off if it has none.
    pub fn dial(&mut self, now: Instant, node: NodeId, addresses: &[P::Remote]) {
        let Some(outgoing) = self.outgoing.get_mut(&node) else {
            return;
        };
        let Some(remote) = addresses.get(outgoing.attempts % addresses.len().max(1)) else {
            outgoing.next_dial = now
                + outgoing
                    .dialer
                    .handle_closed(&Closed::Lost(ErrorKind::NotFound));
            outgoing.waiting.clear();
            return;
        };

        outgoing.attempts = outgoing.attempts.wrapping_add(1);
        self.last_number = self.last_number.wrapping_add(1);
        let connection = outgoing.dialer.connect(now, P::shown(remote), &[]);
        let session = Session::new(self.last_number, remote.clone(), connection);
        let session = outgoing.session.insert(session);
        session.send_greeting(&mut self.port, HELLO);
    }

    /// Handles a message of this `kind` in the session `number`, whose contents are `rest`. The
    /// frames that it carries are appended to `frames`.
    pub fn handle_message(
        &mut self,
        now: Instant,
        remote: P::Remote,
        (kind, number): (u8, u64),
        rest: &[u8],
        frames: &mut Vec<u8>,
    ) -> Arrived {
        match (kind, self.incoming.get_mut(&number)) {
            (HELLO, None) => return self.handle_hello(now, remote, number, rest),
            // The dialer repeats its hello because it has not received the answer.
            (HELLO, Some(session)) => session.send_greeting(&mut self.port, ANSWER),
            // This node has restarted, or has dropped the session. The dialer has to begin again.
            (FRAMES, None) => self.port.send_in_session(&remote, UNKNOWN, number, &[]),
            (FRAMES, Some(session)) => {
                session.receive(now, rest, frames);
                let peer = session.connection.peer().map(Greeting::node);
                return peer.map_or(Arrived::Nothing, Arrived::Frames);
            }
            (BYE, _) => drop(self.incoming.remove(&number)),
            _ => self.handle_reply(now, kind, number, rest),
        }
        Arrived::Nothing
    }

    /// Begins an incoming session, and keeps it if its hello passes the checks.
    fn handle_hello(
        &mut self,
        now: Instant,
        remote: P::Remote,
        number: u64,
        bytes: &[u8],
    ) -> Arrived {
        if !bytes.starts_with(crate::peer::wire::MAGIC) {
            return Arrived::Nothing;
        }

        let connection = Connection::incoming(now, &self.peers, P::shown(&remote));
        let mut session = Session::new(number, remote, connection);
        session.receive(now, bytes, &mut Vec::new());
        let (Phase::Asked, Some(peer)) = (session.connection.phase(), session.connection.peer())
        else {
            // The hello has failed a check. The answer, if there is one, says why.
            session.send_greeting(&mut self.port, ANSWER);
            return Arrived::Nothing;
        };
        let peer = Box::new(peer.clone());

        // Drop replaced sessions. This leaves one per node, and only a few for non-members.
        self.incoming
            .retain(|_, other| !other.connection.is_replaced());
        self.incoming.insert(number, session);
        self.timed_out.remove(&peer.node());
        Arrived::Hello(number, peer)
    }

    /// Accepts or refuses the dialer of a session, as the program has decided.
    pub fn answer(&mut self, now: Instant, number: u64, verdict: Result<(), String>) {
        let Some(session) = self.incoming.get_mut(&number) else {
            return;
        };
        match verdict {
            Ok(()) => session.connection.accept(now, &[]),
            Err(reason) => session.connection.refuse(now, &reason),
        }
        session.send_greeting(&mut self.port, ANSWER);

        // The peer is up, so it is dialled at once. That is not done for a refused peer, because
        // two nodes that refuse each other would then redial without backoff.
        if let (Phase::Open, Some(peer)) = (session.connection.phase(), session.connection.peer())
            && let Some(outgoing) = self.outgoing.get_mut(&peer.node())
        {
            outgoing.next_dial = now;
            self.next_sweep = now;
            // A session with an earlier process of the peer would only time out.
            outgoing.session.take_if(|dialled| {
                let known = dialled.connection.peer();
                known.is_some_and(|known| known.process != peer.process)
            });
            if let Some(session) = &mut outgoing.session
                && session.connection.phase() == Phase::Handshake
            {
                session.send_greeting(&mut self.port, HELLO);
            }
        }
    }

    /// Handles an acceptor's message for a session that this node has dialled.
    fn handle_reply(&mut self, now: Instant, kind: u8, number: u64, bytes: &[u8]) {
        // The connection itself acts on the answer to a probe, and stops this node if it has to.
        for mut probe in self.probes.extract_if(.., |probe| probe.number == number) {
            probe.receive(now, bytes, &mut Vec::new());
        }

        for outgoing in self.outgoing.values_mut() {
            let Some(session) = outgoing
                .session
                .as_mut()
                .filter(|session| session.number == number)
            else {
                continue;
            };
            match (kind, session.connection.phase()) {
                (ANSWER, Phase::Handshake) => {
                    session.receive(now, bytes, &mut Vec::new());
                    if session.connection.phase() == Phase::Open {
                        outgoing.dialer.handle_open();
                        // This address works, so the next dial begins with it.
                        outgoing.attempts = outgoing.attempts.wrapping_sub(1);
                    }
                }
                (PINGS, Phase::Open) => session.receive(now, bytes, &mut Vec::new()),
                (UNKNOWN, Phase::Open) => session
                    .connection
                    .handle_lost(now, ErrorKind::ConnectionReset),
                _ => {}
            }
            outgoing.advance(now, &mut self.port);
        }
    }
}
