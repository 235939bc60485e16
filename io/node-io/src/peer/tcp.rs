//! Peer connections over TCP, all on one thread that waits with `mio`.
//!
//! A [`Reactor`] runs on the caller's thread, and a [`Transport`] runs one on a thread of its own.
//! Both keep a connection to each [member](super::Peers::set_members), and to any other node that
//! they are given frames for.

mod outgoing;
mod queues;
mod reactor;
mod socket;
mod waker;

use std::io;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Instant;

use quorum::NodeId;

use super::{Handler, Peers, lock};
use queues::Queues;
pub use reactor::Reactor;
pub use waker::Waker;

/// Further frames are dropped while this many bytes are queued for a peer.
const QUEUE_BYTES_MAX: usize = 4 << 20;
/// A peer counts as busy while this many bytes are queued for it.
const BUSY_BYTES: usize = QUEUE_BYTES_MAX / 2;
/// The limit on non-members for which frames are queued.
const NON_MEMBERS_MAX: usize = 64;

/// A running transport. Dropping it closes all sockets and joins its thread.
#[derive(Debug)]
pub struct Transport {
    sender: Sender,
    thread: Option<JoinHandle<()>>,
}

/// Queues frames from any thread.
#[derive(Clone, Debug)]
pub struct Sender {
    waker: Waker,
    queues: Arc<Mutex<Queues>>,
}

impl Transport {
    /// Starts the thread on a bound socket. `handler` is given the sender, so that it can answer.
    ///
    /// # Errors
    ///
    /// As [`Reactor::new`], or the system gives no thread.
    pub fn start<H: Handler>(
        peers: &Peers,
        listener: TcpListener,
        handler: impl FnOnce(Sender) -> H,
    ) -> io::Result<Self> {
        let reactor = Reactor::new(peers, listener)?;
        let sender = Sender {
            waker: reactor.waker(),
            queues: Arc::default(),
        };

        let mut handler = handler(sender.clone());
        let queues = Arc::clone(&sender.queues);
        let peers = peers.clone();
        let run = move || run(&peers, reactor, &queues, &mut handler);
        let thread = Some(thread::Builder::new().name("tcp".into()).spawn(run)?);
        Ok(Self { sender, thread })
    }

    /// The handle through which any thread queues frames.
    pub fn sender(&self) -> &Sender {
        &self.sender
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        lock(&self.sender.queues).is_closed = true;
        self.sender.waker.wake();
        if let Some(thread) = self.thread.take() {
            // If the thread has panicked, that was reported where it happened.
            let _ = thread.join();
        }
    }
}

impl Sender {
    /// Queues a frame, and never waits. The frame may be lost if an attempt to connect fails or the
    /// connection ends, and is dropped if 4 MiB already wait here for that node.
    pub fn send(&self, to: NodeId, frame: &[u8]) {
        let must_wake = lock(&self.queues).push(to, frame);
        if must_wake {
            self.waker.wake();
        }
    }

    /// The nodes whose queue is half full. For backpressure, send them no more frames for now.
    pub fn busy(&self) -> Vec<NodeId> {
        lock(&self.queues).busy()
    }
}

/// The transport's thread. It moves the queued frames to the reactor and runs the reactor, until
/// the node stops or the transport is dropped.
fn run(peers: &Peers, mut reactor: Reactor, queues: &Mutex<Queues>, handler: &mut dyn Handler) {
    let tick = peers.settings().tick();
    while !reactor.is_stopped() {
        let members = peers.state().members.len();
        let mut shared = lock(queues);
        shared.visit(members, |node, frames| reactor.take_queue(node, frames));
        let is_closed = shared.is_closed;
        drop(shared);

        // Frames that were queued just before the transport was dropped still get one write.
        reactor.flush();
        if is_closed {
            return;
        }

        if let Err(error) = reactor.turn(tick, handler) {
            let text = format!("cannot wait for the peers' sockets: {error}");
            peers.complaints().report(Instant::now(), &text);
            // The error may last, and must not make this loop spin.
            thread::sleep(tick);
        }
    }

    // The node has stopped, so nothing would take further frames from the queues.
    lock(queues).is_closed = true;
}
