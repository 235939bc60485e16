//! The API for fast failover, on transports that notice when a peer's process ends.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::node::Node;

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// On a leader without [leases](crate::ConfigBuilder::lease): tells the members so, which lets
    /// them act on [`handle_peer_down`](Raft::handle_peer_down). On other nodes it does nothing.
    ///
    /// Call it in every turn, before [`poll_draft`](Raft::poll_draft). It costs one capability
    /// handshake per member and term. If that is lost, the member relies on its election timeout
    /// until the next one, at most 256 heartbeats later.
    pub fn waive_lease(&mut self) {
        Node::waive_lease(&mut self.node);
    }

    /// Gives up the current lease. Call it when the clock may have stood still, for example while
    /// the machine was suspended. Reads use ReadIndex until a quorum has answered a later heartbeat.
    pub fn revoke_lease(&mut self) {
        Node::invalidate_lease(&mut self.node);
    }

    /// Reports evidence that the process of `peer` has ended: its connections have closed, and a new
    /// one was refused. Call it after the peer's last frames, and again after each refusal.
    ///
    /// If `peer` leads and has [waived leases](Raft::waive_lease), this node stops refusing votes,
    /// and starts a pre-vote after an eighth of a heartbeat interval. It waits a further quarter for
    /// each other voter with a lower id, and a [priority](crate::ConfigBuilder::priority) adds its
    /// usual delay. Otherwise the election timeout applies.
    ///
    /// False evidence is safe, and the leader's next message undoes it. The leader is replaced only
    /// if a majority has evidence, or has timed out, between two of these calls on one node.
    #[doc(alias = "failover")]
    pub fn handle_peer_down(&mut self, now: Instant, peer: NodeId) {
        self.node_and_memory().0.on_peer_down(now, peer);
    }
}
