//! Calls for a driver whose links can take longer for an append than an election timeout lasts.
//!
//! Raft's own heartbeat names the last entry that was sent, so it is refused if it overtakes that
//! entry. And a leader takes the answer to it as proof that all earlier frames have arrived or are
//! lost. A driver that lets heartbeats overtake sends [these](Raft::poll_overtaking_heartbeat)
//! instead. It also reports which peers are in the middle of a transfer, which puts off elections.
//! That is safe because leases and reads still rest only on acknowledged rounds.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::wire;

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// On a leader: the heartbeat that is due to a member, as a frame that may overtake earlier ones
    /// without causing a refusal or a repetition. Ask for it before [`poll_draft`](Raft::poll_draft),
    /// and only while the transport carries much for that member and shortly after, because these
    /// heartbeats do not discover lost entries, and say nothing of the commit index.
    ///
    /// `None` if none is due, if the member is a witness, or if `buffer` is shorter than
    /// [`APPEND_HEADER_BYTES`](wire::APPEND_HEADER_BYTES).
    pub fn poll_overtaking_heartbeat<'f>(
        &mut self,
        to: NodeId,
        buffer: &'f mut [u8],
    ) -> Option<&'f [u8]> {
        let buffer = buffer.get_mut(..wire::APPEND_HEADER_BYTES)?;
        wire::encode(&self.parts().0.overtaking_heartbeat(to)?, buffer).ok()
    }

    /// On a follower: a part of a frame has arrived from this node. If that is the leader, the
    /// election timeout starts again, as after a heartbeat.
    pub fn handle_partial_frame(&mut self, now: Instant, from: NodeId) {
        self.parts().0.on_partial_frame(now, from);
    }

    /// On a leader: these members were in contact at these times, although they may not have answered.
    /// The leader does not step down while a quorum has answered or been in contact within an election
    /// timeout. Report only members that can both receive and send.
    pub fn handle_contacts(&mut self, contacts: &[(NodeId, Instant)]) {
        self.parts().0.on_contacts(contacts);
    }
}
