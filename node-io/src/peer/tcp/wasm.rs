//! WebAssembly has no sockets to wait on. There the transport compiles and fails to start, as the
//! sockets of `std` do, so that a crate that only simulates its network still builds.

use std::io;
use std::net::TcpListener;

use quorum::NodeId;

use super::{Handler, Peers};

/// A running transport, of which there is none on this target.
#[derive(Debug)]
pub struct Transport(Sender);

/// Queues frames for a running transport.
#[derive(Clone, Debug)]
pub struct Sender(std::convert::Infallible);

impl Transport {
    /// Starts nothing.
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

    /// Where frames are queued.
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
