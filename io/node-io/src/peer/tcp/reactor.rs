//! The `mio` event loop over all TCP sockets of a node. The program runs it, directly or through a
//! `Transport`, and it calls the program's `Handler`.
//!
//! Each *turn* waits once for the sockets or the next timer, accepts new connections, reads from
//! the incoming ones, and then serves the outgoing ones. Its work for each socket is bounded, so
//! that one peer cannot starve the others.

use std::cell::Cell;
use std::marker::PhantomData;
use std::net::TcpListener;
use std::time::{Duration, Instant};
use std::{fmt, io};

use mio::{Events, Interest, Poll, Token};
use quorum::NodeId;

use super::outgoing::Outgoing;
use super::socket::Socket;
use super::{NON_MEMBERS_MAX, Waker};
use crate::peer::handler::{HANDSHAKES_MAX, UNUSED_TIMEOUTS};
use crate::peer::{Connection, Greeting, Handler, Peers, Phase};
use crate::sorted::SortedMap;

const READ_BYTES: usize = 256 << 10;
/// The limit on reads from one connection in a turn.
const READS_MAX: usize = 8;
/// The limit on connections that are accepted in a turn.
const ACCEPTS_MAX: usize = 16;
const WAKER: Token = Token(0);
pub(super) const LISTENER: Token = Token(1);

/// A transport without a thread: the caller's event loop [sends](Self::send),
/// [flushes](Self::flush) and [polls](Self::poll). Dropping it closes all sockets.
///
/// On Linux, receiving a batch of frames takes one wait and one read, and sending one takes one
/// write. Nothing happens between calls, so poll several times per
/// [timeout](crate::peer::Settings::timeout), or peers take this node for silent.
pub struct Reactor {
    context: Context,
    events: Events,
    listener: mio::net::TcpListener,
    /// When to try `accept`; `None` until the listener is readable again.
    next_accept: Option<Instant>,
    /// The accepted connections, the oldest first.
    incoming: Vec<(Socket, Connection)>,
    outgoing: SortedMap<NodeId, Outgoing>,
    /// The version of the member set that `outgoing` follows.
    members_version: u64,
    /// Whether the handler was told to stop.
    is_stopped: bool,
    /// Keeps `Sync` out of the public API: a reactor is used by one thread at a time.
    _not_sync: PhantomData<Cell<()>>,
}

/// The part of the reactor that is passed to each of its sockets.
pub(super) struct Context {
    pub(super) poll: Poll,
    pub(super) peers: Peers,
    pub(super) waker: Waker,
    /// The `mio` token of the newest socket.
    pub(super) last_token: usize,
    /// The read buffer, which all sockets share.
    pub(super) buffer: Vec<u8>,
    /// A socket may have more to read, so the next wait must not block.
    pub(super) has_unread_input: bool,
    /// Something has happened that the caller of `poll` has to see.
    pub(super) must_return: bool,
}

impl Reactor {
    /// A reactor that accepts peers on a bound socket.
    ///
    /// # Errors
    ///
    /// The [settings](crate::peer::Settings::check_listen) do not allow the socket's address, or
    /// the system gives no descriptor.
    pub fn new(peers: &Peers, listener: TcpListener) -> io::Result<Self> {
        peers.note_listening(listener.local_addr()?)?;
        listener.set_nonblocking(true)?;

        let poll = Poll::new()?;
        let mut listener = mio::net::TcpListener::from_std(listener);
        let registry = poll.registry();
        registry.register(&mut listener, LISTENER, Interest::READABLE)?;

        Ok(Self {
            context: Context {
                waker: Waker::new(registry, WAKER)?,
                poll,
                peers: peers.clone(),
                last_token: LISTENER.0,
                buffer: vec![0; READ_BYTES],
                has_unread_input: false,
                must_return: false,
            },
            events: Events::with_capacity(256),
            listener,
            next_accept: Some(Instant::now()),
            incoming: Vec::new(),
            outgoing: SortedMap::new(),
            members_version: 0,
            is_stopped: false,
            _not_sync: PhantomData,
        })
    }

    /// A handle with which other threads end a [`poll`](Self::poll).
    pub fn waker(&self) -> Waker {
        self.context.waker.clone()
    }

    /// Queues a frame. It is lost if the next attempt to connect fails, if the connection ends, or
    /// if 4 MiB already wait for that node. A node that is not busy takes a frame of any length.
    pub fn send(&mut self, to: NodeId, frame: &[u8]) {
        if let Some(outgoing) = self.outgoing(to) {
            outgoing.push(&[frame]);
        }
    }

    /// Like [`send`](Self::send), for a frame that consists of these parts.
    ///
    /// A frame of more than 64 KiB may leave at once, and with it all that was queued for that
    /// node. On Linux without TLS, usually only the bytes that the socket does not take then are
    /// copied.
    pub fn send_vectored(&mut self, to: NodeId, parts: &[&[u8]]) {
        let len = parts.iter().map(|part| part.len()).sum();
        match self.outgoing.get_mut(&to) {
            Some(outgoing) if outgoing.can_write_through(len) => {
                outgoing.write_through(parts, &mut self.context);
            }
            Some(outgoing) => outgoing.push(parts),
            None => self.send(to, &parts.concat()),
        }
    }

    /// Queues a short frame that overtakes those of [`send`](Self::send), such as a vote or a
    /// heartbeat. Urgent frames keep their order, and are lost in the same ways.
    pub fn send_urgent(&mut self, to: NodeId, frame: &[u8]) {
        if let Some(outgoing) = self.outgoing(to) {
            outgoing.push_urgent(frame);
        }
    }

    /// The bytes of [`send`](Self::send) that are still on their way to a node; see
    /// [`Connection::backlog`]. Lost frames do not count.
    pub fn backlog(&self, to: NodeId) -> usize {
        self.outgoing.get(&to).map_or(0, Outgoing::backlog)
    }

    /// Whether a node's queue is half full. For backpressure, send it no more frames for now.
    pub fn is_busy(&self, to: NodeId) -> bool {
        self.outgoing.get(&to).is_some_and(Outgoing::is_busy)
    }

    /// Writes the queued frames, as far as the sockets take them. [`poll`](Self::poll) writes the
    /// rest.
    pub fn flush(&mut self) {
        for outgoing in self.outgoing.values_mut() {
            outgoing.flush(&mut self.context);
        }
    }

    /// Flushes, and serves all connections until the timeout has passed.
    ///
    /// It returns early when it has reported frames, a peer that is down or a stop to `handler`,
    /// when it is [woken](Waker), and when a busy node has room again. One call reads at most 2 MiB
    /// from each peer, and delivers the frames that those bytes complete.
    ///
    /// # Errors
    ///
    /// The system cannot wait for the sockets. The failure of a connection is not an error.
    pub fn poll(&mut self, timeout: Duration, handler: &mut dyn Handler) -> io::Result<()> {
        self.flush();
        let began = Instant::now();
        let mut left = timeout;
        while !self.turn(left, handler)? {
            left = timeout.saturating_sub(began.elapsed());
            if left.is_zero() {
                break;
            }
        }
        Ok(())
    }

    /// Takes a whole queue of frames, unless earlier frames still wait for that node. Returns
    /// whether the reactor keeps a connection to the node.
    pub(super) fn take_queue(&mut self, to: NodeId, frames: &mut Vec<u8>) -> bool {
        if frames.is_empty() {
            return self.outgoing.contains_key(&to);
        }
        let outgoing = self.outgoing(to);
        outgoing
            .map(|outgoing| outgoing.take_queue(frames))
            .is_some()
    }

    /// Whether the handler was told to stop.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Waits once and serves all sockets. Returns whether `poll` has to return to its caller.
    pub(super) fn turn(
        &mut self,
        timeout: Duration,
        handler: &mut dyn Handler,
    ) -> io::Result<bool> {
        self.follow_members();
        self.wait(timeout)?;

        let now = Instant::now();
        self.accept(now);
        self.serve_incoming(now, handler);
        self.serve_outgoing(now, handler);

        if !self.is_stopped
            && let Some(stop) = self.context.peers.stop()
        {
            self.is_stopped = true;
            self.context.must_return = true;
            handler.handle_stop(stop);
        }
        Ok(std::mem::take(&mut self.context.must_return))
    }

    /// The connection to a node, which is added if necessary. Returns `None` for this node itself,
    /// and for a non-member if there are too many.
    fn outgoing(&mut self, to: NodeId) -> Option<&mut Outgoing> {
        if !self.outgoing.contains_key(&to) {
            let state = self.context.peers.state();
            let has_room = self.outgoing.len() < state.members.len() + NON_MEMBERS_MAX;
            if to == state.identity.node || !(has_room || state.members.contains(&to)) {
                return None;
            }
            let outgoing = Outgoing::new(Instant::now(), &self.context.peers, to);
            self.outgoing.insert(to, outgoing);
        }
        self.outgoing.get_mut(&to)
    }

    /// Adds an outgoing connection for each new member. A former member's connection is only
    /// marked, and is dropped once it has been unused for long enough.
    fn follow_members(&mut self) {
        let peers = &self.context.peers;
        let state = peers.state();
        if self.members_version == state.members_version {
            return;
        }
        self.members_version = state.members_version;

        for &node in state
            .members
            .iter()
            .filter(|member| **member != state.identity.node)
            .filter(|member| state.is_kept_connected(**member))
        {
            let add = || Outgoing::new(Instant::now(), peers, node);
            self.outgoing.entry(node).or_insert_with(add);
        }
        for (node, outgoing) in self.outgoing.iter_mut() {
            outgoing.is_member = state.is_kept_connected(*node);
        }
    }

    /// Waits for a socket, the earliest timer or the waker, and records which sockets are ready.
    fn wait(&mut self, timeout: Duration) -> io::Result<()> {
        let context = &mut self.context;
        let incoming = self
            .incoming
            .iter()
            .map(|(_, connection)| connection.poll_timeout());
        let outgoing = self.outgoing.values().map(Outgoing::poll_timeout);
        let first = incoming.chain(outgoing).chain(self.next_accept).min();
        let until_first = first.map(|at| at.saturating_duration_since(Instant::now()));

        // Wake at least once a tick, because another thread may change the members.
        let timeout = timeout.min(context.peers.settings().tick());
        context.must_return |= context.waker.begin_wait();
        // `mio` does not report input a second time, so unread input must not wait for an event.
        let timeout = if std::mem::take(&mut context.has_unread_input) || context.must_return {
            Duration::ZERO
        } else {
            until_first.map_or(timeout, |until_first| until_first.min(timeout))
        };

        let waited = context.poll.poll(&mut self.events, Some(timeout));
        context.must_return |= context.waker.end_wait();
        match waited {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            waited => waited?,
        }

        for event in &self.events {
            if event.token() == LISTENER {
                self.next_accept.get_or_insert_with(Instant::now);
            }
            let incoming = self.incoming.iter_mut().map(|(socket, _)| socket);
            let outgoing = self.outgoing.values_mut().filter_map(Outgoing::socket);
            let sockets = incoming.chain(outgoing);
            sockets.for_each(|socket| socket.handle_event(event));
        }
        Ok(())
    }

    /// Accepts up to `ACCEPTS_MAX` waiting connections, and begins their handshakes.
    fn accept(&mut self, now: Instant) {
        for _ in 0..ACCEPTS_MAX {
            if self.next_accept.is_none_or(|at| at > now) {
                return;
            }

            let accepted = crate::net::mio::accept(&self.listener).and_then(|(stream, remote)| {
                Socket::new(stream, &mut self.context).map(|socket| (socket, remote))
            });
            let peers = &self.context.peers;
            match accepted {
                Ok((socket, remote)) => {
                    // Close the oldest handshake, so that silent clients can neither use up the
                    // descriptors nor lock the peers out.
                    let is_in_handshake =
                        |(_, connection): &(_, Connection)| connection.phase() == Phase::Handshake;
                    let handshakes = self
                        .incoming
                        .iter()
                        .filter(|entry| is_in_handshake(entry))
                        .count();
                    if handshakes >= HANDSHAKES_MAX
                        && let Some(oldest) = self.incoming.iter().position(is_in_handshake)
                    {
                        self.incoming.remove(oldest);
                    }
                    self.incoming
                        .push((socket, Connection::incoming(now, peers, remote)));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.next_accept = None,
                Err(error) => {
                    // An error such as a lack of descriptors may last, so pause before the retry.
                    let text = format!("cannot accept a peer's connection: {error}");
                    peers.complaints().report(now, &text);
                    self.next_accept = Some(now + peers.settings().tick() / 4);
                }
            }
        }
    }

    /// Reads from the accepted connections, delivers their frames, and drops the closed ones.
    fn serve_incoming(&mut self, now: Instant, handler: &mut dyn Handler) {
        let context = &mut self.context;
        self.incoming.retain_mut(|(socket, connection)| {
            for _ in 0..READS_MAX {
                if !socket.read(now, connection, &mut context.buffer) {
                    break;
                }

                if let Some(node) = answer_hello(now, connection, handler)
                    && let Some(outgoing) = self.outgoing.get_mut(&node)
                {
                    outgoing.skip_backoff(now);
                }

                if let Some(from) = connection.peer().map(Greeting::node) {
                    while let Some(len) = connection.ready_frames(now) {
                        connection.deliver_frames(len, from, handler);
                        context.must_return = true;
                    }
                    if let Some(contact) = connection.poll_contact() {
                        handler.handle_contact(from, contact);
                    }
                }
            }

            // A closed connection is written to once more, so that a refused dialer learns why.
            connection.handle_timeout(now);
            socket.write(now, connection);
            let is_kept = connection.phase() != Phase::Closed;
            context.has_unread_input |= is_kept && socket.is_readable;
            is_kept
        });
    }

    /// Drives the dialled connections, and drops those of non-members that are no longer used.
    fn serve_outgoing(&mut self, now: Instant, handler: &mut dyn Handler) {
        let timeout = self.context.peers.settings().timeout;
        let unused_time_max = timeout.saturating_mul(UNUSED_TIMEOUTS);
        self.outgoing.retain(|node, outgoing| {
            outgoing.serve(now, &mut self.context, handler);

            // Contact is reported only if the peer is also connected to this node, because a peer
            // that can only receive is of no use to a leader.
            let is_from_node = |(_, connection): &(_, Connection)| {
                connection.peer().map(Greeting::node) == Some(*node)
            };
            if let Some(contact) = outgoing.poll_contact()
                && self.incoming.iter().any(is_from_node)
            {
                handler.handle_contact(*node, contact);
            }
            outgoing.unused_time(now) < unused_time_max
        });
    }
}

/// Answers a waiting dialer, and returns its id if it is accepted. A refused one is not returned,
/// because two nodes that refuse each other would then redial without backoff.
fn answer_hello(
    now: Instant,
    connection: &mut Connection,
    handler: &mut dyn Handler,
) -> Option<NodeId> {
    let is_asked = connection.phase() == Phase::Asked;
    let peer = connection.peer().filter(|_| is_asked)?;
    let node = peer.node();
    match handler.handle_hello(peer, connection.remote()) {
        Ok(()) => connection.accept(now, &[]),
        Err(reason) => connection.refuse(now, &reason),
    }
    (connection.phase() == Phase::Open).then_some(node)
}

impl fmt::Debug for Reactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reactor")
            .field("listener", &self.listener)
            .finish_non_exhaustive()
    }
}
