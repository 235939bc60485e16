//! The connections that share one UDP socket, each under its session number.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Instant;

use quorum::NodeId;

use crate::file::take;
use crate::peer::handler::{HANDSHAKES_MAX, UNUSED_TIMEOUTS};
use crate::peer::{Closed, Connection, Dialer, Greeting, Peers, Phase, push_frame};

/// Earlier releases take it for a frame of an unknown version, and drop it.
const MARKER: &[u8] = b"\xffnio";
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
    Hello(u64, Box<Greeting>),
    /// The frames are in the caller's buffer.
    Frames(NodeId),
    Legacy(Box<Greeting>, &'a [u8]),
}

#[derive(Debug)]
struct Port {
    socket: Arc<UdpSocket>,
    own: NodeId,
}

impl Port {
    fn post(&self, remote: SocketAddr, parts: &[&[u8]]) {
        let datagram = [&self.own.value().to_le_bytes()[..], &parts.concat()].concat();
        // A failed send counts as packet loss.
        let _ = self.socket.send_to(&datagram, remote);
    }

    fn post_in(&self, remote: SocketAddr, kind: u8, number: u64, bytes: &[u8]) {
        self.post(remote, &[MARKER, &[kind], &number.to_le_bytes(), bytes]);
    }
}

#[derive(Debug)]
struct Session {
    number: u64,
    connection: Connection,
    /// The hello or the answer, which may have to be repeated.
    greeting: Vec<u8>,
}

impl Session {
    fn greet(&mut self, port: &Port, kind: u8) {
        if self.greeting.is_empty() {
            self.greeting = self.connection.poll_output().to_vec();
            self.connection.handle_sent(self.greeting.len());
        }
        if !self.greeting.is_empty() {
            port.post_in(self.connection.remote(), kind, self.number, &self.greeting);
        }
    }

    fn flush(&mut self, port: &Port, kind: u8) {
        let output = self.connection.poll_output();
        if !output.is_empty() {
            port.post_in(self.connection.remote(), kind, self.number, output);
            self.connection.handle_sent(output.len());
        }
    }

    /// A datagram holds whole messages. After one that does not, the connection cannot go on.
    fn receive(&mut self, now: Instant, bytes: &[u8], frames: &mut Vec<u8>) {
        self.connection.handle_input(now, bytes);
        while let Some(arrived) = self.connection.poll_frames(now) {
            frames.extend_from_slice(arrived);
        }
        if self.connection.has_partial_input() {
            self.connection.handle_lost(now, ErrorKind::InvalidData);
        }
    }
}

#[derive(Debug)]
struct Outgoing {
    dialer: Dialer,
    session: Option<Session>,
    next_dial: Instant,
    attempts: usize,
    waiting: Vec<Vec<u8>>,
    /// Where legacy datagrams go, since a hello was not answered within a tick.
    legacy: Option<SocketAddr>,
    used: Instant,
}

impl Outgoing {
    fn send(&mut self, now: Instant, port: &Port, frame: &[u8]) {
        let peers = self.dialer.peers();
        match (&mut self.session, self.legacy) {
            (Some(session), _) if session.connection.phase() == Phase::Open => {
                let mut frames = Vec::new();
                push_frame(&mut frames, &[frame]);
                session.connection.forget_ping();
                session.connection.send(now, &mut frames);
                session.flush(port, FRAMES);
            }
            (_, Some(remote)) if peers.legacy().is_some() && peers.stop().is_none() => {
                port.post(remote, &[frame]);
            }
            _ if self.waiting.len() < WAITING_FRAMES_MAX => self.waiting.push(frame.to_vec()),
            _ => {}
        }
    }

    /// Reacts to the session's current phase.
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

#[derive(Debug)]
pub(super) struct Sessions {
    peers: Peers,
    port: Port,
    last_number: u64,
    next_sweep: Instant,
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

    /// Tells the peers, so that they need not wait before they accept this node's next process.
    pub(super) fn close(self) {
        for session in self.outgoing.values().filter_map(|it| it.session.as_ref()) {
            let remote = session.connection.remote();
            self.port.post_in(remote, BYE, session.number, &[]);
        }
        super::wake(&self.port.socket);
    }

    pub(super) fn send(&mut self, now: Instant, to: NodeId, frame: &[u8]) {
        if !self.outgoing.contains_key(&to) {
            if self.outgoing.len() >= self.peers.state().members.len() + HANDSHAKES_MAX {
                return;
            }
            self.want(now, to);
            self.next_sweep = now;
            super::wake(&self.port.socket);
        }
        if let Some(outgoing) = self.outgoing.get_mut(&to) {
            outgoing.used = now;
            outgoing.send(now, &self.port, frame);
        }
    }

    fn want(&mut self, now: Instant, node: NodeId) {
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

    /// Does what is due, and returns the nodes that are to be dialled.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> Vec<NodeId> {
        if now < self.next_sweep {
            return Vec::new();
        }
        self.next_sweep = now + self.peers.settings().tick() / 8;
        let members = self.peers.state().members.clone();
        members.into_iter().for_each(|node| self.want(now, node));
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
                    session.greet(&self.port, HELLO);
                    outgoing.legacy.get_or_insert(session.connection.remote());
                }
            }
            outgoing.advance(now, &self.port);
            now.saturating_duration_since(outgoing.used) < unused_time_max
        });
        let is_due = |it: &Outgoing| it.session.is_none() && now >= it.next_dial;
        let due = self
            .outgoing
            .iter()
            .filter(|(_, outgoing)| is_due(outgoing));
        due.map(|(node, _)| *node).collect()
    }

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
        session.greet(&self.port, HELLO);
    }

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
            (HELLO, Some(session)) => session.greet(&self.port, ANSWER),
            (FRAMES, None) => self.port.post_in(remote, UNKNOWN, number, &[]),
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
            session.greet(&self.port, ANSWER);
            return Arrived::Nothing;
        };
        let peer = Box::new(peer.clone());
        // Drop replaced sessions. This leaves one per node, and only a few for non-members.
        self.incoming
            .retain(|_, other| !other.connection.is_replaced());
        self.incoming.insert(number, session);
        Arrived::Hello(number, peer)
    }

    pub(super) fn answer(&mut self, now: Instant, number: u64, verdict: Result<(), String>) {
        let Some(session) = self.incoming.get_mut(&number) else {
            return;
        };
        match verdict {
            Ok(()) => session.connection.accept(now, &[]),
            Err(reason) => session.connection.refuse(now, &reason),
        }
        session.greet(&self.port, ANSWER);
        // The peer is up, so it is dialled at once. Two nodes that refuse each other must not do that.
        if let (Phase::Open, Some(peer)) = (session.connection.phase(), session.connection.peer())
            && let Some(outgoing) = self.outgoing.get_mut(&peer.node())
        {
            (outgoing.next_dial, outgoing.legacy, self.next_sweep) = (now, None, now);
            if let Some(session) = &mut outgoing.session
                && session.connection.phase() == Phase::Handshake
            {
                session.greet(&self.port, HELLO);
            }
        }
    }

    fn handle_reply(&mut self, now: Instant, kind: u8, number: u64, bytes: &[u8]) {
        for outgoing in self.outgoing.values_mut() {
            let Some(session) = outgoing.session.as_mut().filter(|it| it.number == number) else {
                continue;
            };
            match (kind, session.connection.phase()) {
                (ANSWER, Phase::Handshake) => {
                    session.receive(now, bytes, &mut Vec::new());
                    outgoing.legacy = None;
                    if session.connection.phase() == Phase::Open {
                        outgoing.dialer.handle_open();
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

    fn handle_legacy<'a>(
        &mut self,
        now: Instant,
        remote: SocketAddr,
        from: NodeId,
        frame: &'a [u8],
    ) -> Arrived<'a> {
        let (is_spoken, no_handshake) = (self.peers.legacy().is_some(), self.peers.no_handshake());
        let mut state = self.peers.state();
        if !is_spoken {
            state.refusals += 1;
            self.peers
                .complaints()
                .warn(now, remote.ip(), &no_handshake.to_string());
            return Arrived::Nothing;
        }
        let mut peer = Greeting::new(&state.identity.program, None, from, 0);
        peer.address = remote.to_string();
        if state.speakers.has_process(from) || state.judge(&peer).is_err() {
            return Arrived::Nothing;
        }
        state.note_protocol(&peer);
        // A legacy peer listens at only one address of its name, and does not answer a hello to
        // show which.
        if let Some(legacy) = self
            .outgoing
            .get_mut(&from)
            .and_then(|it| it.legacy.as_mut())
        {
            *legacy = remote;
        }
        Arrived::Legacy(Box::new(peer), frame)
    }
}
