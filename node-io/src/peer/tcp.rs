//! Peer connections over TCP, all on one thread that waits with `mio`.
//!
//! The transport keeps a connection to each [member](super::Peers::set_members), and to any other
//! node that it is given frames for.

mod outgoing;
mod queues;
mod socket;

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use mio::{Events, Interest, Poll, Token, Waker};
use quorum::NodeId;

use super::handler::{HANDSHAKES_MAX, UNUSED_TIMEOUTS};
use super::{Connection, Greeting, Handler, Peers, Phase, frames, lock};
use outgoing::Outgoing;
use queues::Queues;
use socket::Socket;

const READ_BYTES: usize = 256 << 10;
/// Connections that are accepted before the others get their turn.
const ACCEPTS_MAX: usize = 16;
const WAKER: Token = Token(0);
const LISTENER: Token = Token(1);

/// A running transport. Dropping it closes all sockets and joins its thread.
#[derive(Debug)]
pub struct Transport {
    sender: Sender,
    thread: Option<JoinHandle<()>>,
}

/// Queues frames from any thread.
#[derive(Clone, Debug)]
pub struct Sender(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    waker: Waker,
    queues: Mutex<Queues>,
}

impl Transport {
    /// Starts the thread on a bound socket. `handler` is given the sender, so that it can answer.
    ///
    /// # Errors
    ///
    /// The [settings](super::Settings::check_listen) do not allow the socket's address, or the system
    /// gives no thread or descriptor.
    pub fn start<H: Handler>(
        peers: &Peers,
        listener: TcpListener,
        handler: impl FnOnce(Sender) -> H,
    ) -> io::Result<Self> {
        peers.settings().check_listen(listener.local_addr()?)?;
        listener.set_nonblocking(true)?;
        let (poll, mut listener) = (Poll::new()?, mio::net::TcpListener::from_std(listener));
        let registry = poll.registry();
        registry.register(&mut listener, LISTENER, Interest::READABLE)?;
        let sender = Sender(Arc::new(Shared {
            waker: Waker::new(registry, WAKER)?,
            queues: Mutex::default(),
        }));
        let worker = Worker {
            context: Context {
                poll,
                peers: peers.clone(),
                sender: sender.clone(),
                handler: Box::new(handler(sender.clone())),
                tokens: LISTENER.0,
                buffer: vec![0; READ_BYTES],
                is_unfinished: false,
            },
            listener,
            next_accept: Some(Instant::now()),
            incoming: Vec::new(),
            outgoing: BTreeMap::new(),
        };
        let thread = thread::Builder::new().name("tcp".into());
        let thread = Some(thread.spawn(move || worker.run())?);
        Ok(Self { sender, thread })
    }

    /// Where frames are queued.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        lock(&self.sender.0.queues).is_over = true;
        self.sender.wake();
        if let Some(thread) = self.thread.take() {
            // If it has panicked, that was reported where it happened.
            let _ = thread.join();
        }
    }
}

impl Sender {
    /// Queues a frame, and never waits. The frame is lost if the next attempt to connect fails, if
    /// the connection ends, or if 4 MiB already wait for that node.
    pub fn send(&self, to: NodeId, frame: &[u8]) {
        let must_wake = lock(&self.0.queues).push(to, frame);
        if must_wake {
            self.wake();
        }
    }

    /// The nodes whose queue is half full. Make no more frames for them for now.
    pub fn busy(&self) -> Vec<NodeId> {
        lock(&self.0.queues).busy()
    }

    fn wake(&self) {
        // If this fails, the thread wakes at its next tick.
        let _ = self.0.waker.wake();
    }
}

/// What every socket of the thread needs.
struct Context {
    poll: Poll,
    peers: Peers,
    sender: Sender,
    handler: Box<dyn Handler>,
    tokens: usize,
    buffer: Vec<u8>,
    /// A socket has more to do at once.
    is_unfinished: bool,
}

struct Worker {
    context: Context,
    listener: mio::net::TcpListener,
    /// When to try `accept`; `None` until the listener is readable again.
    next_accept: Option<Instant>,
    /// The oldest first.
    incoming: Vec<(Socket, Connection)>,
    outgoing: BTreeMap<NodeId, Outgoing>,
}

impl Worker {
    fn run(mut self) {
        let mut events = Events::with_capacity(256);
        let tick = self.context.peers.settings().tick();
        loop {
            let now = Instant::now();
            let is_over = lock(&self.context.sender.0.queues).is_over;
            self.accept(now);
            self.serve_incoming(now);
            self.serve_outgoing(now);
            if let Some(stop) = self.context.peers.stop() {
                lock(&self.context.sender.0.queues).is_over = true;
                return self.context.handler.handle_stop(stop);
            }
            if is_over {
                return;
            }
            let incoming = self.incoming.iter().map(|(_, it)| it.poll_timeout());
            let outgoing = self.outgoing.values().map(Outgoing::poll_timeout);
            let first = incoming.chain(outgoing).chain(self.next_accept).min();
            let is_unfinished = std::mem::take(&mut self.context.is_unfinished);
            let first = if is_unfinished { Some(now) } else { first };
            let wait = first.map_or(tick, |at| at.saturating_duration_since(Instant::now()));
            match self.context.poll.poll(&mut events, Some(wait.min(tick))) {
                Ok(()) => events.iter().for_each(|event| self.note(event)),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => {
                    let text = format!("cannot wait for the peers' sockets: {error}");
                    self.context.peers.complaints().report(now, &text);
                    thread::sleep(tick);
                }
            }
        }
    }

    fn note(&mut self, event: &mio::event::Event) {
        if event.token() == LISTENER {
            self.next_accept.get_or_insert_with(Instant::now);
        }
        let incoming = self.incoming.iter_mut().map(|(socket, _)| socket);
        let outgoing = self.outgoing.values_mut().filter_map(Outgoing::socket);
        incoming
            .chain(outgoing)
            .for_each(|socket| socket.note(event));
    }

    fn accept(&mut self, now: Instant) {
        for _ in 0..ACCEPTS_MAX {
            if self.next_accept.is_none_or(|at| at > now) {
                return;
            }
            let accepted = self.listener.accept().and_then(|(stream, remote)| {
                Socket::new(stream, &mut self.context).map(|socket| (socket, remote))
            });
            let peers = &self.context.peers;
            match accepted {
                Ok((socket, remote)) => {
                    let is_unproven = |(_, it): &(_, Connection)| it.phase() == Phase::Handshake;
                    if self.incoming.iter().filter(|it| is_unproven(it)).count() >= HANDSHAKES_MAX
                        && let Some(oldest) = self.incoming.iter().position(is_unproven)
                    {
                        self.incoming.remove(oldest);
                    }
                    self.incoming
                        .push((socket, Connection::incoming(now, peers, remote)));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.next_accept = None,
                Err(error) => {
                    let text = format!("cannot accept a peer's connection: {error}");
                    peers.complaints().report(now, &text);
                    self.next_accept = Some(now + peers.settings().tick() / 4);
                }
            }
        }
    }

    fn serve_incoming(&mut self, now: Instant) {
        let context = &mut self.context;
        self.incoming.retain_mut(|(socket, connection)| {
            socket.read(now, connection, context);
            if let (Phase::Asked, Some(peer)) = (connection.phase(), connection.peer()) {
                let outgoing = self.outgoing.get_mut(&peer.node());
                match context.handler.handle_hello(peer, connection.remote()) {
                    Ok(()) => connection.accept(now, &[]),
                    Err(reason) => connection.refuse(now, &reason),
                }
                // Two nodes that refuse each other must not hurry each other.
                if let (Phase::Open, Some(outgoing)) = (connection.phase(), outgoing) {
                    outgoing.hurry(now);
                }
            }
            if let Some(from) = connection.peer().map(Greeting::node) {
                while let Some(arrived) = connection.poll_frames(now) {
                    frames(arrived).for_each(|frame| context.handler.handle_frame(from, frame));
                }
            }
            connection.handle_timeout(now);
            socket.write(now, connection);
            connection.phase() != Phase::Closed
        });
    }

    fn serve_outgoing(&mut self, now: Instant) {
        let peers = self.context.peers.clone();
        let (own, members) = {
            let state = peers.state();
            (state.identity.node, state.members.clone())
        };
        let unused_time_max = peers.settings().timeout.saturating_mul(UNUSED_TIMEOUTS);
        let mut queues = lock(&self.context.sender.0.queues);
        queues.visit(members.iter().copied(), |node, frames| {
            let add = || Outgoing::new(now, &peers, node);
            let outgoing = self.outgoing.entry(node).or_insert_with(add);
            if !frames.is_empty() || members.contains(&node) {
                outgoing.used = now;
            }
            outgoing.fetch(frames);
            let is_wanted = node != own && now - outgoing.used < unused_time_max;
            if !is_wanted {
                self.outgoing.remove(&node);
            }
            is_wanted
        });
        drop(queues);
        for outgoing in self.outgoing.values_mut() {
            outgoing.serve(now, &mut self.context);
        }
    }
}
