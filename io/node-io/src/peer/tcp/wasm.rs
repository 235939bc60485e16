//! A stub of the TCP transport for WebAssembly, which has no sockets to wait on. It compiles and
//! fails to start, as the sockets of `std` do, so that a crate that only simulates its network
//! still builds.

use std::cell::Cell;
use std::io;
use std::marker::PhantomData;
use std::net::TcpListener;
use std::time::Duration;

use quorum::NodeId;

use super::{Handler, Peers};

/// A running transport. None can be created on this target.
#[derive(Debug)]
pub struct Transport(Sender);

/// Queues frames for a running transport.
#[derive(Clone, Debug)]
pub struct Sender(std::convert::Infallible);

impl Transport {
    /// Fails, because this target has no sockets.
    ///
    /// # Errors
    ///
    /// Always [`io::ErrorKind::Unsupported`].
    pub fn start<H: Handler>(
        _: &Peers,
        _: TcpListener,
        _: impl FnOnce(Sender) -> H,
    ) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The handle through which any thread queues frames.
    pub fn sender(&self) -> &Sender {
        &self.0
    }
}

impl Sender {
    /// Queues a frame.
    pub fn send(&self, _: NodeId, _: &[u8]) {
        match self.0 {}
    }

    /// The nodes whose queue is half full.
    pub fn busy(&self) -> Vec<NodeId> {
        match self.0 {}
    }
}

/// A transport without a thread. None can be created on this target.
#[derive(Debug)]
pub struct Reactor(Waker, PhantomData<Cell<()>>);

/// Ends a reactor's wait.
#[derive(Clone, Debug)]
pub struct Waker(std::convert::Infallible);

impl Reactor {
    /// Fails, because this target has no sockets.
    ///
    /// # Errors
    ///
    /// Always [`io::ErrorKind::Unsupported`].
    pub fn new(_: &Peers, _: TcpListener) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// A handle with which other threads end a [`poll`](Self::poll).
    pub fn waker(&self) -> Waker {
        self.0.clone()
    }

    /// Queues a frame.
    pub fn send(&mut self, _: NodeId, _: &[u8]) {
        match self.0.0 {}
    }

    /// Queues a frame that consists of these parts.
    pub fn send_vectored(&mut self, _: NodeId, _: &[&[u8]]) {
        match self.0.0 {}
    }

    /// Queues a frame that overtakes the others.
    pub fn send_urgent(&mut self, _: NodeId, _: &[u8]) {
        match self.0.0 {}
    }

    /// The bytes that are still on their way to a node.
    pub fn backlog(&self, _: NodeId) -> usize {
        match self.0.0 {}
    }

    /// Whether a node's queue is half full.
    pub fn is_busy(&self, _: NodeId) -> bool {
        match self.0.0 {}
    }

    /// Writes the queued frames.
    pub fn flush(&mut self) {
        match self.0.0 {}
    }

    /// Serves all connections.
    ///
    /// # Errors
    ///
    /// None, since it cannot be called.
    pub fn poll(&mut self, _: Duration, _: &mut dyn Handler) -> io::Result<()> {
        match self.0.0 {}
    }
}

impl Waker {
    /// Wakes the reactor.
    pub fn wake(&self) {
        match self.0 {}
    }
}
