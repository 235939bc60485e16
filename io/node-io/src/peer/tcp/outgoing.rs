//! The outgoing connection to one peer: name resolution, dialling, sending and redial.
//!
//! The reactor has one `Outgoing` for each peer that it sends to, and calls `serve` in every turn.
//!
//! An *attempt* resolves the peer's name, and dials its addresses one after the other. When all
//! have failed, or an open connection ends, the queued frames are dropped and a backoff begins.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::task::Poll;
use std::time::{Duration, Instant};

use quorum::NodeId;

use super::reactor::Context;
use super::socket::{HAS_VECTORED_WRITES, Socket};
use super::{BUSY_BYTES, QUEUE_BYTES_MAX};
use crate::net::{self, Resolver};
use crate::peer::socket;
use crate::peer::{Closed, Connection, Contact, Dialer, Handler, Peers, Phase, push_frame};

/// How far the current attempt to connect has come.
enum Step {
    /// There is no socket. The next dial is due at the deadline.
    Waiting,
    /// This name is being looked up.
    Resolving(String),
    /// The TCP handshake is in progress.
    Connecting(Socket, SocketAddr),
    /// The socket is connected. The peers' own handshake may still be in progress.
    Connected(Socket, Box<Connection>),
}

/// The connection to one peer, with the frames that wait for it.
pub(super) struct Outgoing {
    node: NodeId,
    dialer: Dialer,
    step: Step,
    /// When the step ends, unless it is `Connected`.
    deadline: Instant,
    /// The addresses that this attempt has not given up yet. The last one is dialled first.
    addresses: Vec<SocketAddr>,
    /// The ordinary frames that the connection has not taken yet.
    frames: Vec<u8>,
    /// The frames that overtake those in `frames`.
    urgent: Vec<u8>,
    /// Whether the peer is a member, whose connection is kept even while it is unused.
    pub(super) is_member: bool,
    /// Since when no frame has been queued. A non-member's connection is dropped after a while.
    unused_since: Option<Instant>,
}

impl Outgoing {
    pub(super) fn new(now: Instant, peers: &Peers, node: NodeId) -> Self {
        Self {
            node,
            dialer: Dialer::new(peers, Some(node)),
            step: Step::Waiting,
            deadline: now,
            addresses: Vec::new(),
            frames: Vec::new(),
            urgent: Vec::new(),
            is_member: false,
            unused_since: None,
        }
    }

    pub(super) fn socket(&mut self) -> Option<&mut Socket> {
        match &mut self.step {
            Step::Connecting(socket, _) | Step::Connected(socket, _) => Some(socket),
            Step::Waiting | Step::Resolving(_) => None,
        }
    }

    /// When `serve` has to be called even if the socket has no event.
    pub(super) fn poll_timeout(&self) -> Instant {
        match &self.step {
            Step::Connected(_, connection) => connection.poll_timeout(),
            Step::Waiting | Step::Resolving(_) | Step::Connecting(..) => self.deadline,
        }
    }

    /// Ends the backoff. The reactor calls this when the peer has dialled this node, and so is up.
    pub(super) fn skip_backoff(&mut self, now: Instant) {
        if matches!(self.step, Step::Waiting) {
            self.deadline = now;
        }
    }

    /// Queues an ordinary frame, or drops it if the queue is full.
    pub(super) fn push(&mut self, parts: &[&[u8]]) {
        self.unused_since = None;
        if self.frames.len() < QUEUE_BYTES_MAX {
            push_frame(&mut self.frames, parts);
        }
    }

    /// Whether `write_through` is worth a try for a frame of this length.
    pub(super) fn can_write_through(&self, len: usize) -> bool {
        let Step::Connected(_, connection) = &self.step else {
            return false;
        };
        HAS_VECTORED_WRITES && connection.can_write_bulk(len)
    }

    /// Writes the queued frames, and then this one from the caller's memory. It is queued if the
    /// socket does not take all that precedes it.
    pub(super) fn write_through(&mut self, parts: &[&[u8]], context: &mut Context) {
        self.unused_since = None;
        self.flush(context);
        let is_taken = match &mut self.step {
            Step::Connected(socket, connection) if self.frames.is_empty() => {
                socket.write_bulk(Instant::now(), connection, parts)
            }
            Step::Connected(..) | Step::Waiting | Step::Resolving(_) | Step::Connecting(..) => {
                false
            }
        };
        if !is_taken {
            self.push(parts);
        }
    }

    /// Queues an urgent frame, or drops it if the queue of those is full.
    pub(super) fn push_urgent(&mut self, frame: &[u8]) {
        self.unused_since = None;
        if self.urgent.len() < QUEUE_BYTES_MAX {
            push_frame(&mut self.urgent, &[frame]);
        }
    }

    /// The bytes of ordinary frames that are queued here or in flight.
    pub(super) fn backlog(&self) -> usize {
        match &self.step {
            Step::Connected(_, connection) => self.frames.len() + connection.backlog(),
            Step::Waiting | Step::Resolving(_) | Step::Connecting(..) => self.frames.len(),
        }
    }

    pub(super) fn poll_contact(&mut self) -> Option<Contact> {
        match &mut self.step {
            Step::Connected(_, connection) => connection.poll_contact(),
            Step::Waiting | Step::Resolving(_) | Step::Connecting(..) => None,
        }
    }

    /// Takes the frames out of `queued`, if the connection has taken all earlier ones.
    pub(super) fn take_queue(&mut self, queued: &mut Vec<u8>) {
        self.unused_since = None;
        if self.frames.is_empty() {
            std::mem::swap(&mut self.frames, queued);
        }
    }

    /// Whether the queue is half full, so that the caller should hold back further frames.
    pub(super) fn is_busy(&self) -> bool {
        self.frames.len() >= BUSY_BYTES
    }

    /// How long no frame has been queued for the peer. Always zero for a member.
    pub(super) fn unused_time(&mut self, now: Instant) -> Duration {
        if self.is_member {
            self.unused_since = None;
        }
        now.saturating_duration_since(*self.unused_since.get_or_insert(now))
    }

    /// Writes the queued frames, if there are any, as far as the socket takes them.
    pub(super) fn flush(&mut self, context: &mut Context) {
        if !self.frames.is_empty() || !self.urgent.is_empty() {
            let now = Instant::now();
            if let Err(closed) = self.write(now, context) {
                self.fail(now, &closed, context);
            }
        }
    }

    /// Handles the socket's readiness and the timers, and then writes.
    pub(super) fn serve(&mut self, now: Instant, context: &mut Context, handler: &mut dyn Handler) {
        let advanced = self.advance(now, context, handler);
        if let Err(closed) = advanced.and_then(|()| self.write(now, context)) {
            // The peer may still answer at another address, so only the last one decides.
            if self.addresses.len() <= 1 && self.dialer.is_peer_down() {
                handler.handle_peer_down(self.node);
                context.must_return = true;
            }
            self.fail(now, &closed, context);
        }
    }

    /// Writes the connection's output, and gives it the queued frames once that output is empty.
    fn write(&mut self, now: Instant, context: &mut Context) -> Result<(), Closed> {
        let was_busy = self.is_busy();
        let Step::Connected(socket, connection) = &mut self.step else {
            return Ok(());
        };

        // Urgent frames do not wait for the output to drain, unless it is very long.
        let is_open = connection.phase() == Phase::Open;
        let mut is_idle = connection.poll_output().is_empty();
        if is_open && !self.urgent.is_empty() && connection.poll_output().len() < BUSY_BYTES {
            connection.send(now, &mut self.urgent);
        }

        // A busy connection has to drain its output first. An idle one takes both queues with one
        // write.
        if !is_idle {
            socket.write(now, connection);
            is_idle = connection.poll_output().is_empty();
        }
        if is_open && is_idle && !self.frames.is_empty() {
            connection.send_bulk(now, &mut self.frames);
            // The emptied buffer must not keep the memory of one very long frame.
            self.frames.shrink_to(2 * QUEUE_BYTES_MAX);
            // The caller may be waiting for room in the queue.
            context.must_return |= was_busy;
        }

        socket.write(now, connection);
        connection.closed().cloned().map_or(Ok(()), Err)
    }

    /// Takes the next step of the attempt, or reads from the connection.
    fn advance(
        &mut self,
        now: Instant,
        context: &mut Context,
        handler: &mut dyn Handler,
    ) -> Result<(), Closed> {
        match &mut self.step {
            Step::Waiting if now < self.deadline => Ok(()),
            Step::Waiting if self.addresses.is_empty() => {
                let name = handler.address(self.node);
                self.resolve(now, name.ok_or(Closed::Lost(ErrorKind::NotFound))?, context)
            }
            Step::Waiting => self.connect(now, context),
            Step::Resolving(name) => {
                let name = std::mem::take(name);
                self.resolve(now, name, context)
            }
            Step::Connecting(socket, remote) if !socket.is_writable => {
                if now < self.deadline {
                    Ok(())
                } else {
                    let timed_out = ErrorKind::TimedOut.into();
                    Err(self.dialer.handle_failed(now, *remote, &timed_out))
                }
            }
            Step::Connecting(socket, remote) => {
                // A socket becomes writable both when its connect succeeds and when it fails.
                match net::mio::finish_connect(&socket.stream) {
                    Ok(()) => {
                        self.begin_handshake(now);
                        self.advance(now, context, handler)
                    }
                    Err(error) if error.kind() == ErrorKind::NotConnected => {
                        // The event was spurious, and the connect is still in progress.
                        socket.is_writable = false;
                        Ok(())
                    }
                    Err(error) => Err(self.dialer.handle_failed(now, *remote, &error)),
                }
            }
            Step::Connected(socket, connection) => {
                socket.read(now, connection, &mut context.buffer);
                context.has_unread_input |= socket.is_readable;
                // An acceptor sends no frames, but this also handles its pings and receipts.
                connection.poll_frames(now);

                // The addresses are kept until the handshake has succeeded, so this runs once.
                if connection.phase() == Phase::Open && !self.addresses.is_empty() {
                    self.addresses.clear();
                    self.dialer.handle_open();
                    socket::bound_unsent((&socket.stream).into());
                }

                // Try a write at each tick. Linux reports room only once a third of the send buffer
                // is free, which may take so long with a slow peer that it would count as stalled.
                socket.is_writable |= now >= connection.poll_timeout();
                connection.handle_timeout(now);
                Ok(())
            }
        }
    }

    /// Begins an attempt, as soon as the addresses of `name` are known.
    fn resolve(&mut self, now: Instant, name: String, context: &mut Context) -> Result<(), Closed> {
        let waker = context.waker.interrupter();
        match self.dialer.poll_addresses(now, &name, &waker) {
            Poll::Ready(Ok(found)) => {
                self.addresses = found.as_slice().iter().rev().copied().collect();
                self.connect(now, context)
            }
            Poll::Ready(Err(error)) => {
                let text = format!("cannot resolve {name:?}: {error}; check that address");
                context.peers.complaints().report(now, &text);
                Err(Closed::Lost(ErrorKind::NotFound))
            }
            Poll::Pending => {
                self.step = Step::Resolving(name);
                self.deadline = now + Resolver::LOOKUP_WAIT;
                Ok(())
            }
        }
    }

    /// Begins a non-blocking connect to the last of `addresses`.
    fn connect(&mut self, now: Instant, context: &mut Context) -> Result<(), Closed> {
        let remote = *self
            .addresses
            .last()
            .ok_or(Closed::Lost(ErrorKind::NotFound))?;
        let socket = net::mio::connect(remote).and_then(|stream| Socket::new(stream, context));
        let socket = socket.map_err(|error| self.dialer.handle_failed(now, remote, &error))?;
        self.step = Step::Connecting(socket, remote);
        self.deadline = now + self.dialer.dial_time_max();
        Ok(())
    }

    /// Moves from `Connecting` to `Connected`, with the hello in the connection's output.
    fn begin_handshake(&mut self, now: Instant) {
        if let Step::Connecting(socket, remote) = std::mem::replace(&mut self.step, Step::Waiting) {
            self.step = Step::Connected(socket, Box::new(self.dialer.connect(now, remote, &[])));
        }
    }

    /// Closes the socket and schedules the next dial.
    fn fail(&mut self, now: Instant, closed: &Closed, context: &mut Context) {
        self.step = Step::Waiting;
        self.deadline = now;

        // The next address is dialled at once. Only the end of an attempt causes a backoff.
        self.addresses.pop();
        if self.addresses.is_empty() {
            self.deadline += self.dialer.handle_closed(closed);
            // The caller may be waiting for room in the queue, which is about to be emptied.
            context.must_return |= self.is_busy();
            // Drop the queued frames, which would be stale by the next connection.
            self.frames = Vec::new();
            self.urgent = Vec::new();
        }
    }
}
