//! The API for shared channels, on which one frame reaches all members.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::error::HandleError;
use crate::message::Broadcast;
use crate::node::outbox::Ready;

/// # Broadcast media
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// The next append that serves two or more members at once, for a shared channel such as radio.
    ///
    /// Drain it before [`poll_transmit`](Raft::poll_transmit), and encode each result with
    /// [`wire::encode_broadcast`](crate::wire::encode_broadcast). It counts as sent to every member
    /// that it lists. A driver that never calls this sends everything by unicast.
    ///
    /// `ready` selects the members that can receive the broadcast; leave out any that sleep or are
    /// on another channel. A broadcast lists only caught-up members, which expect the same entry
    /// and have acknowledged the previous heartbeat round. The others get unicast appends until
    /// they catch up.
    ///
    /// An entry then takes 4 frames instead of 6 with three nodes, and 6 instead of 12 with five
    /// (`cargo test-all -p quorate-raft-core --test all frames_on_the_air -- --nocapture`).
    ///
    /// Takes O(members + message size).
    pub fn poll_broadcast(&mut self, now: Instant, ready: Ready<'_>) -> Option<Broadcast<'_>> {
        let (node, memory) = self.node_and_memory();
        node.poll_broadcast(memory, now, ready)
    }

    /// Handles a broadcast from `from`, which the transport must have authenticated.
    ///
    /// A node that is not listed, or lacks the preceding entry, does not respond. Otherwise it is
    /// handled like any append, at the cost of [`handle_message`](Raft::handle_message), and
    /// acknowledged by unicast.
    ///
    /// # Errors
    ///
    /// [`HandleError::Faulted`] only.
    pub fn handle_broadcast(
        &mut self,
        now: Instant,
        from: NodeId,
        broadcast: Broadcast<'_>,
    ) -> Result<(), HandleError> {
        let (node, memory) = self.node_and_memory();
        let result = node.handle_broadcast(memory, now, from, &broadcast);
        result.map_err(|fault| node.fail(fault).into())
    }
}
