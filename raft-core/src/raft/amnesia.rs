//! Lets a driver carry the statement of [`crate::node::amnesia`] in a message of its own.

use quorum::NodeId;

use super::Raft;
use crate::message::{Ack, Body};
use crate::node::amnesia::Acknowledged;
use crate::wire;

/// # Lost entries, in a message of the driver's own
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// On a leader: checks whether a frame contradicts an earlier acknowledgement. It does if its
    /// sender rejects an append for lack of an entry that it had acknowledged.
    ///
    /// [`poll_draft`](Raft::poll_draft) sends that statement by itself. A driver needs this call
    /// only if it sends [`Message`](crate::Message)s, or to reach a member that drops that frame.
    /// The member passes the result to [`has_lost`](Raft::has_lost). Call this before the frame is
    /// handled. It reads only two bytes of a frame that is not a rejection.
    #[doc(alias = "amnesia")]
    #[inline(never)]
    pub fn disputed(&self, from: NodeId, frame: &[u8]) -> Option<Acknowledged> {
        if !wire::is_rejection(frame) {
            return None;
        }
        let (matched, message) = (self.matched(from)?, wire::decode(frame).ok()?);
        let Body::Ack(Ack { reject, .. }) = message.body else {
            return None;
        };
        if reject?.prev > matched || message.group != self.group() {
            return None;
        }
        self.view().acknowledged_by(self.memory.as_ref(), from)
    }

    /// Whether a leader's statement proves that this node has lost acknowledged entries: its
    /// storage is an older copy, or has dropped its last record. Then stop the node for good, and
    /// let it [join](Raft::join) again with empty storage.
    #[doc(alias = "amnesia")]
    pub fn has_lost(&self, statement: &Acknowledged) -> bool {
        self.view().has_lost(self.memory.as_ref(), statement)
    }
}
