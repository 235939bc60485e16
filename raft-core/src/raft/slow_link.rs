//! The API for links on which one append can take longer than an election timeout.
//!
//! An ordinary heartbeat names the last entry sent, so it is rejected if it overtakes that entry.
//! The leader also takes the response to a heartbeat as proof that all earlier frames have arrived
//! or are lost. A driver that lets heartbeats overtake sends
//! [special ones](Raft::poll_overtaking_heartbeat) instead.
//!
//! The driver can also report that a long frame is still being exchanged with a peer, which
//! postpones elections. That is safe, because leases and reads still rely only on acknowledged
//! heartbeats.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::wire;

/// # Slow links
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// The factor, from 1 to 16, by which this node has lengthened its timeouts.
    ///
    /// It doubles when votes arrive after the node has given up, or its own vote takes a whole
    /// timeout to store. A leader applies it to check-quorum, reads, transfers and promotions, and
    /// halves it whenever a quorum answers quickly. On a follower it applies only to reads: it
    /// starts at 1, and doubles when one times out although the leader is heard. Leases keep their
    /// length.
    pub fn backoff_factor(&self) -> u32 {
        self.view().backoff_factor()
    }

    /// On a leader: the heartbeat that is due to a member, as a frame that can overtake earlier
    /// ones without causing a rejection or a resend.
    ///
    /// Call it before [`poll_draft`](Raft::poll_draft), and only while the transport has a backlog
    /// for that member, or had one a moment ago. These heartbeats do not detect lost entries or
    /// carry the commit index.
    ///
    /// `None` if none is due, if the member is a witness, or if `buffer` is shorter than
    /// [`APPEND_HEADER_BYTES`](wire::APPEND_HEADER_BYTES).
    pub fn poll_overtaking_heartbeat<'f>(
        &mut self,
        to: NodeId,
        buffer: &'f mut [u8],
    ) -> Option<&'f [u8]> {
        let buffer = buffer.get_mut(..wire::APPEND_HEADER_BYTES)?;
        wire::encode(&self.node_and_memory().0.overtaking_heartbeat(to)?, buffer).ok()
    }

    /// On a follower: a part of a frame has arrived from this node. If that is the leader, the
    /// election timeout starts again, as after a heartbeat.
    pub fn handle_partial_frame(&mut self, now: Instant, from: NodeId) {
        self.node_and_memory().0.on_partial_frame(now, from);
    }

    /// On a leader: reports when members were last in contact, even if they have not responded.
    ///
    /// These times count for check-quorum like responses. Report only members that can both receive
    /// and send.
    pub fn handle_contacts(&mut self, contacts: &[(NodeId, Instant)]) {
        self.node_and_memory().0.on_contacts(contacts);
    }
}
