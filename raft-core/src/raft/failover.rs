//! The API for fast failover, on transports that notice when a peer's process ends.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::error::{CampaignError, HandleError};
use crate::node::Node;

/// # Leadership and fast failover
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Starts an election now instead of at the timeout.
    ///
    /// It begins with a pre-vote, so it does not disturb a working leader. A node that is already
    /// campaigning resends its request to all voters that have not granted it. The call does
    /// nothing on a non-voter, on a leader, or within the [stickiness period](Raft::stickiness)
    /// after hearing from a leader.
    ///
    /// # Errors
    ///
    /// [`CampaignError`]; nothing changed.
    pub fn campaign(&mut self, now: Instant) -> Result<(), CampaignError> {
        self.node_and_memory().0.campaign(now)
    }

    /// After a restart: campaigns at once, if this node is the only member and has voted for itself
    /// in its term. Otherwise it does nothing. This is for `raft-driver`, and is not a stable API.
    ///
    /// The call ends the [stickiness period](Raft::stickiness), on which a lease may rely. Only a
    /// leader that has removed itself can have such a lease. So every leader of the group must
    /// [revoke](Raft::revoke_lease) its lease before each read while it has no vote.
    #[doc(hidden)]
    pub fn resume_alone(&mut self, now: Instant) {
        self.node_and_memory().0.resume_alone(now);
    }

    /// Cancels a [`transfer`](Raft::transfer) and returns its target, if one was in progress.
    ///
    /// This node accepts proposals again. A target that was already told to campaign may still take
    /// over.
    pub fn cancel_transfer(&mut self) -> Option<NodeId> {
        self.node_and_memory().0.cancel_transfer()
    }

    /// Ends quiescence. Call it on any member after a long silence, when the group does not
    /// respond, or when this node was offline.
    ///
    /// A leader sends a heartbeat to all members. A follower notifies the leader, and campaigns if
    /// it hears nothing within its election timeout. A node that could not lead, such as a learner
    /// or a voter with a full log window, notifies all voters; call again if those frames may be
    /// lost. If the group is awake, the call only costs a message.
    ///
    /// # Errors
    ///
    /// [`HandleError::Faulted`] only.
    #[doc(alias = "unquiesce")]
    pub fn wake(&mut self, now: Instant) -> Result<(), HandleError> {
        let node = self.node_and_memory().0;
        node.wake(now).map_err(|fault| node.fail(fault).into())
    }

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
