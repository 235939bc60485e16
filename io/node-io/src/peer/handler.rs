//! The callbacks from a transport to the program.
//!
//! The `tcp` and `udp` transports call the program's `Handler` to look up addresses, to admit peers
//! and to deliver frames. The limits that the transports share are here too.

use std::net::SocketAddr;

use quorum::NodeId;

use super::{Greeting, Stop};

/// A non-member is no longer dialled after this many timeouts without a frame for it.
pub(super) const UNUSED_TIMEOUTS: u32 = 30;
/// The limit on connections that are still in the handshake. One more closes the oldest.
pub(super) const HANDSHAKES_MAX: usize = 64;

/// A sign that a peer is alive while a long transfer holds up its messages.
///
/// It carries no term and answers no request. So it may postpone an election, but must never extend
/// a lease or confirm a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Contact {
    /// More of an unfinished frame has arrived from the peer.
    Sending,
    /// More of the frames that this node has sent have arrived at the peer, and some are still in
    /// flight.
    Receiving,
}

/// The program's side of a transport. Its methods run on the transport's thread, or within a
/// reactor's `poll`, and must be quick. They may call the transport's `Sender`.
pub trait Handler: Send + 'static {
    /// The address at which a node listens, as `host:port`. This is called before each dial.
    fn address(&mut self, node: NodeId) -> Option<String>;

    /// A node has connected from `remote`, and has passed the checks of the handshake.
    ///
    /// # Errors
    ///
    /// The reason to refuse the node, which both ends log.
    fn handle_hello(&mut self, peer: &Greeting, remote: SocketAddr) -> Result<(), String>;

    /// A frame has arrived.
    fn handle_frame(&mut self, from: NodeId, frame: &[u8]);

    /// A [queue of frames](super::frames) has arrived in a buffer of its own, as a long frame over
    /// TCP does. To keep the frames without a copy, swap the buffer for another, whose contents are
    /// dropped. By default each frame goes to [`handle_frame`](Self::handle_frame).
    fn handle_frames(&mut self, from: NodeId, frames: &mut Vec<u8>) {
        super::frames(frames).for_each(|frame| self.handle_frame(from, frame));
    }

    /// A long transfer over TCP has advanced. [`Contact::Receiving`] is reported only while the
    /// peer is also connected to this node.
    fn handle_contact(&mut self, _peer: NodeId, _contact: Contact) {}

    /// There is [evidence](super::Dialer::is_peer_down) that a peer's process has ended. It comes
    /// after the peer's last frame, and again after each refused dial. Only TCP reports it.
    fn handle_peer_down(&mut self, _peer: NodeId) {}

    /// The node has to stop. This is called once, and no frame follows.
    fn handle_stop(&mut self, stop: Stop);
}
