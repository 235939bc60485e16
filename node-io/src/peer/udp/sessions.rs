//! The connections that share one UDP socket.
//!
//! A *session* stands in for a TCP connection. The dialer picks its number, and each datagram
//! carries it. Only the hello and its answer are repeated when they are lost.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Instant;

use quorum::NodeId;

use crate::file::take;
use crate::peer::handler::{HANDSHAKES_MAX, UNUSED_TIMEOUTS};
use crate::peer::{Closed, Connection, Dialer, Greeting, Peers, Phase, push_frame};

/// Follows the sender's id in each datagram of a session. Earlier releases take it for a frame of
/// an unknown version, and drop it.
const MARKER: &[u8] = b"\xffnio";
/// The limit on frames that wait for the handshake with one node.
const WAITING_FRAMES_MAX: usize = 16;

/// The kinds that a dialer sends: its hello, later data, and the end of its session.
const HELLO: u8 = 0;
const FRAMES: u8 = 1;
const BYE: u8 = 2;
/// The kinds that an acceptor sends: its answer, later data, and "unknown session".
const ANSWER: u8 = 3;
const PINGS: u8 = 4;
const UNKNOWN: u8 = 5;

/// What a received datagram means for the program.
pub(super) enum Arrived<'a> {
    Nothing,
    /// The dialer of this session waits for the program to accept or refuse it.
    Hello(u64, Box<Greeting>),
    /// Any frames from this node are in the caller's buffer.
    Frames(NodeId),
    /// One frame from a node of an earlier release, with a greeting that was made up for it.
    Legacy(Box<Greeting>, &'a [u8]),
}

/// The sending side of the socket, which puts this node's id before each datagram.
#[derive(Debug)]
struct Port {
    socket: Arc<UdpSocket>,
    own: NodeId,
}

impl Port {
    fn send_datagram(&self, remote: SocketAddr, parts: &[&[u8]]) {
        let datagram = [&self.own.value().to_le_bytes()[..], &parts.concat()].concat();
        // A failed send counts as packet loss.
        let _ = self.socket.send_to(&datagram, remote);
    }

    fn send_in_session(&self, remote: SocketAddr, kind: u8, number: u64, bytes: &[u8]) {
        self.send_datagram(remote, &[MARKER, &[kind], &number.to_le_bytes(), bytes]);
    }
}

/// One end of one session.
#[derive(Debug)]
struct Session {
    number: u64,
    connection: Connection,
    /// The hello or the answer, which may have to be repeated.
    greeting: Vec<u8>,
}

impl Session {
    /// Sends the hello or the answer. The first call takes it from the connection, and later calls
    /// repeat it.
    fn send_greeting(&mut self, port: &Port, kind: u8) {
        if self.greeting.is_empty() {
            self.greeting = self.connection.poll_output().to_vec();
            self.connection.handle_sent(self.greeting.len());
        }
        if !self.greeting.is_empty() {
            port.send_in_session(self.connection.remote(), kind, self.number, &self.greeting);
        }
    }

    /// Sends the connection's output as one datagram.
    fn flush(&mut self, port: &Port, kind: u8) {
        let output = self.connection.poll_output();
        if !output.is_empty() {
            port.send_in_session(self.connection.remote(), kind, self.number, output);
            self.connection.handle_sent(output.len());
        }
    }

    /// Passes a datagram's bytes to the connection, and appends the resulting frames to `frames`.
    fn receive(&mut self, now: Instant, bytes: &[u8], frames: &mut Vec<u8>) {
        self.connection.handle_input(now, bytes);
        while let Some(arrived) = self.connection.poll_frames(now) {
            frames.extend_from_slice(arrived);
        }

        // A datagram holds whole messages. After one that does not, the connection cannot go on.
        if self.connection.has_partial_input() {
            self.connection.handle_lost(now, ErrorKind::InvalidData);
        }
    }
}

/// The state for sending to one node, across its successive sessions.
#[derive(Debug)]
struct Outgoing {
    dialer: Dialer,
    session: Option<Session>,
    next_dial: Instant,
    /// Selects the address of the next dial, among those that the node's name resolves to.
    attempts: usize,
    /// The frames that wait for the handshake.
    waiting: Vec<Vec<u8>>,
    /// The address for legacy datagrams. It is set when a hello is not answered within a tick.
    legacy: Option<SocketAddr>,
    /// When a frame was last sent to the node, or it was last seen among the members.
    used: Instant,
}

impl Outgoing {
    /// Sends a frame in the open session or as a legacy datagram, or else queues it.
    fn send(&mut self, now: Instant, port: &Port, frame: &[u8]) {
        let peers = self.dialer.peers();
        match (&mut self.session, self.legacy) {
            (Some(session), _) if session.connection.phase() == Phase::Open => {
                let mut frames = Vec::new();
                push_frame(&mut frames, &[frame]);
                // Any earlier datagram may have been lost, so each frame travels with a ping.
                session.connection.forget_ping();
                session.connection.send(now, &mut frames);
                session.flush(port, FRAMES);
            }
            (_, Some(remote)) if peers.legacy().is_some() && peers.stop().is_none() => {
                port.send_datagram(remote, &[frame]);
            }
            _ if self.waiting.len() < WAITING_FRAMES_MAX => self.waiting.push(frame.to_vec()),
            _ => {}
        }
    }

    /// Sends the session's output and the waiting frames. If the session has closed, schedules the
    /// next dial instead, and drops those frames.
    fn advance(&mut self, now: Instant, port: &Port) {
        if let Some(session) = &mut self.session {
            session.flush(port, FRAMES);
            if let Some(closed) = session.connection.closed() {
                self.next_dial = now + self.dialer.pause(closed);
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
pub(super) struct Sessions {
    peers: Peers,
    port: Port,
    /// The number of the last dialled session. It begins at a random value, so that the sessions of
    /// different processes do not collide.
    last_number: u64,
    /// When the sessions' timers are checked next.
    next_sweep: Instant,
    /// The accepted sessions, by their number.
    incoming: BTreeMap<u64, Session>,
    outgoing: BTreeMap<NodeId, Outgoing>,
}

impl Sessions {
    pub(super) fn new(peers: &Peers, socket: Arc<UdpSocket>, random: u64) -> Self {
        let own = peers.identity().node;
        Self {
            peers: peers.clone(),
            port: Port { socket, own },
            last_number: random,
            next_sweep: Instant::now(),
            incoming: BTreeMap::new(),
            outgoing: BTreeMap::new(),
        }
    }

    /// Ends the dialled sessions, and wakes the thread. The peers are told, so that they need not
    /// wait before they accept this node's next process.
    pub(super) fn close(self) {
        for session in self
            .outgoing
            .values()
            .filter_map(|outgoing| outgoing.session.as_ref())
        {
            let remote = session.connection.remote();
            self.port.send_in_session(remote, BYE, session.number, &[]);
        }
        super::wake(&self.port.socket);
    }

    pub(super) fn send(&mut self, now: Instant, to: NodeId, frame: &[u8]) {
        if !self.outgoing.contains_key(&to) {
            if self.outgoing.len() >= self.peers.state().members.len() + HANDSHAKES_MAX {
                return;
            }
            // Only the transport's thread can ask the handler for the address, so it is woken.
            self.keep_outgoing(now, to);
            self.next_sweep = now;
            super::wake(&self.port.socket);
        }
        if let Some(outgoing) = self.outgoing.get_mut(&to) {
            outgoing.used = now;
            outgoing.send(now, &self.port, frame);
        }
    }

    /// Adds a node to those that are dialled, or marks it as still in use.
    fn keep_outgoing(&mut self, now: Instant, node: NodeId) {
        if node != self.port.own {
            let outgoing = self.outgoing.entry(node).or_insert_with(|| Outgoing {
                dialer: Dialer::new(&self.peers, Some(node)),
                session: None,
                next_dial: now,
                attempts: 0,
                waiting: Vec::new(),
                legacy: None,
                used: now,
            });
            outgoing.used = now;
        }
    }

    /// Runs the timers of all sessions, and returns the nodes that are to be dialled.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> Vec<NodeId> {
        if now < self.next_sweep {
            return Vec::new();
        }
        self.next_sweep = now + self.peers.settings().tick() / 8;

        // Members are dialled even while there are no frames for them.
        let members = self.peers.state().members.clone();
        members
            .into_iter()
            .for_each(|node| self.keep_outgoing(now, node));

        self.incoming.retain(|_, session| {
            session.connection.handle_timeout(now);
            session.flush(&self.port, PINGS);
            session.connection.phase() != Phase::Closed
        });

        let unused_time_max = self
            .peers
            .settings()
            .timeout
            .saturating_mul(UNUSED_TIMEOUTS);
        self.outgoing.retain(|_, outgoing| {
            if let Some(session) = &mut outgoing.session
                && now >= session.connection.poll_timeout()
            {
                session.connection.handle_timeout(now);
                if session.connection.phase() == Phase::Handshake {
                    // The hello or its answer was lost, or the peer runs an earlier release.
                    session.send_greeting(&self.port, HELLO);
                    outgoing.legacy.get_or_insert(session.connection.remote());
                }
            }
            outgoing.advance(now, &self.port);
            now.saturating_duration_since(outgoing.used) < unused_time_max
        });

        self.outgoing
            .iter()
            .filter(|(_, outgoing)| outgoing.session.is_none() && now >= outgoing.next_dial)
            .map(|(node, _)| *node)
            .collect()
    }

    /// Begins a session with `node` at the next of its addresses, or backs off if it has none.
    pub(super) fn dial(&mut self, now: Instant, node: NodeId, addresses: &[SocketAddr]) {
        let Some(outgoing) = self.outgoing.get_mut(&node) else {
            return;
        };
        let Some(remote) = addresses
            .iter()
            .cycle()
            .nth(outgoing.attempts % addresses.len().max(1))
        else {
            outgoing.next_dial = now + outgoing.dialer.pause(&Closed::Lost(ErrorKind::NotFound));
            return outgoing.waiting.clear();
        };

        outgoing.attempts = outgoing.attempts.wrapping_add(1);
        self.last_number = self.last_number.wrapping_add(1);
        let session = outgoing.session.insert(Session {
            number: self.last_number,
            connection: outgoing.dialer.connect(now, *remote, &[]),
            greeting: Vec::new(),
        });
        session.send_greeting(&self.port, HELLO);
    }

    /// Handles a received datagram. The frames that it carries replace the contents of `frames`.
    pub(super) fn handle_datagram<'a>(
        &mut self,
        now: Instant,
        remote: SocketAddr,
        mut rest: &'a [u8],
        frames: &mut Vec<u8>,
    ) -> Arrived<'a> {
        frames.clear();
        let Some(from) = take(&mut rest).map(u64::from_le_bytes).map(NodeId::new) else {
            return Arrived::Nothing;
        };
        let Some(mut rest) = rest.strip_prefix(MARKER) else {
            return self.handle_legacy(now, remote, from, rest);
        };
        let Some([kind, number @ ..]) = take::<9>(&mut rest) else {
            return Arrived::Nothing;
        };
        let number = u64::from_le_bytes(number);

        match (kind, self.incoming.get_mut(&number)) {
            (HELLO, None) => return self.handle_hello(now, remote, number, rest),
            // The dialer repeats its hello because it has not received the answer.
            (HELLO, Some(session)) => session.send_greeting(&self.port, ANSWER),
            // This node has restarted, or has dropped the session. The dialer has to begin again.
            (FRAMES, None) => self.port.send_in_session(remote, UNKNOWN, number, &[]),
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

    fn handle_hello(
        &mut self,
        now: Instant,
        remote: SocketAddr,
        number: u64,
        bytes: &[u8],
    ) -> Arrived<'static> {
        if !bytes.starts_with(crate::peer::wire::MAGIC) {
            return Arrived::Nothing;
        }

        let mut session = Session {
            number,
            connection: Connection::incoming(now, &self.peers, remote),
            greeting: Vec::new(),
        };
        session.receive(now, bytes, &mut Vec::new());
        let (Phase::Asked, Some(peer)) = (session.connection.phase(), session.connection.peer())
        else {
            // The hello has failed a check. The answer, if there is one, says why.
            session.send_greeting(&self.port, ANSWER);
            return Arrived::Nothing;
        };
        let peer = Box::new(peer.clone());

        // Drop replaced sessions. This leaves one per node, and only a few for non-members.
        self.incoming
            .retain(|_, other| !other.connection.is_replaced());
        self.incoming.insert(number, session);
        Arrived::Hello(number, peer)
    }

    /// Accepts or refuses the dialer of a session, as the program has decided.
    pub(super) fn answer(&mut self, now: Instant, number: u64, verdict: Result<(), String>) {
        let Some(session) = self.incoming.get_mut(&number) else {
            return;
        };
        match verdict {
            Ok(()) => session.connection.accept(now, &[]),
            Err(reason) => session.connection.refuse(now, &reason),
        }
        session.send_greeting(&self.port, ANSWER);

        // The peer is up, so it is dialled at once. That is not done for a refused peer, because
        // two nodes that refuse each other would then redial without backoff.
        if let (Phase::Open, Some(peer)) = (session.connection.phase(), session.connection.peer())
            && let Some(outgoing) = self.outgoing.get_mut(&peer.node())
        {
            outgoing.next_dial = now;
            outgoing.legacy = None;
            self.next_sweep = now;
            if let Some(session) = &mut outgoing.session
                && session.connection.phase() == Phase::Handshake
            {
                session.send_greeting(&self.port, HELLO);
            }
        }
    }

    /// Handles an acceptor's datagram for a session that this node has dialled.
    fn handle_reply(&mut self, now: Instant, kind: u8, number: u64, bytes: &[u8]) {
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
                    outgoing.legacy = None;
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
            outgoing.advance(now, &self.port);
        }
    }

    /// Handles a datagram without the marker, which is a bare frame from an earlier release.
    fn handle_legacy<'a>(
        &mut self,
        now: Instant,
        remote: SocketAddr,
        from: NodeId,
        frame: &'a [u8],
    ) -> Arrived<'a> {
        let accepts_legacy = self.peers.legacy().is_some();
        let no_handshake = self.peers.no_handshake();
        let mut state = self.peers.state();
        if !accepts_legacy {
            state.refusals += 1;
            self.peers
                .complaints()
                .warn(now, remote.ip(), &no_handshake.to_string());
            return Arrived::Nothing;
        }

        // A legacy datagram names only its sender. It is dropped while a process with the same id
        // is connected through the current protocol.
        let mut peer = Greeting::new(&state.identity.program, None, from, 0);
        peer.address = remote.to_string();
        if state.speakers.has_process(from) || state.check_greeting(&peer).is_err() {
            return Arrived::Nothing;
        }
        state.note_protocol(&peer);

        // Reply to the address that the datagram came from. A legacy peer listens at only one
        // address of its name, and does not answer a hello to show which.
        if let Some(legacy) = self
            .outgoing
            .get_mut(&from)
            .and_then(|outgoing| outgoing.legacy.as_mut())
        {
            *legacy = remote;
        }
        Arrived::Legacy(Box::new(peer), frame)
    }
}
