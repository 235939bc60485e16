//! Detects a member that has lost entries which it had acknowledged.
//!
//! Such a member rejects every append, and its leader never goes back below the match index. So it
//! stays behind, and may vote for a candidate that lacks committed entries.
//!
//! The leader cannot be sure of the loss, because a rejection may be an old, delayed one. So it
//! only tells the member what the member acknowledged, and the member checks its own log. That
//! statement stays true however late it arrives. It is not a Raft message: the driver defines its
//! own message to carry it.
//!
//! Only the leader that received the acknowledgement can notice the loss. A new leader, or one that
//! has compacted the entry, treats the member as slow and lets it catch up.

use quorum::NodeId;

use super::Raft;
use crate::message::{Ack, Body};
use crate::types::{EntryId, GroupId, Identity, Term};
use crate::wire;

/// A leader's statement that a member has stored the log up to an entry.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Acknowledged {
    /// The group id.
    pub group: GroupId,
    /// The member, in the incarnation that acknowledged.
    pub member: Identity,
    /// The leader's term.
    pub term: Term,
    /// The entry at the match index.
    pub entry: EntryId,
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// On a leader: checks whether a frame rejects an append for lack of an entry that its sender
    /// has acknowledged.
    ///
    /// If so, send the result to that member, which passes it to [`has_lost`](Raft::has_lost). Call
    /// this with every frame, before [`handle_frame`](Raft::handle_frame). It reads only two bytes
    /// of a frame that is not a rejection.
    #[doc(alias = "amnesia")]
    #[inline(never)]
    pub fn disputed(&self, from: NodeId, frame: &[u8]) -> Option<Acknowledged> {
        if !wire::is_refusal(frame) {
            return None;
        }
        let (matched, message) = (self.matched(from)?, wire::decode(frame).ok()?);
        let Body::Ack(Ack { reject, .. }) = message.body else {
            return None;
        };
        if reject?.prev > matched || message.group != self.group() {
            return None;
        }
        let seat = self.members().find(|seat| seat.identity.node == from)?;
        Some(Acknowledged {
            group: self.group(),
            member: seat.identity,
            term: self.term(),
            entry: match matched == self.base().index {
                true => self.base(),
                false => self.entry(matched)?.id,
            },
        })
    }

    /// Whether a leader's statement proves that this node has lost acknowledged entries: its
    /// storage is an older copy, or has dropped its last record. Then stop the node for good, and
    /// let it [join](Raft::join) again with empty storage.
    #[doc(alias = "amnesia")]
    pub fn has_lost(&self, told: &Acknowledged) -> bool {
        let index = told.entry.index;
        let is_for_this_node = told.group == self.group() && told.member == self.identity();
        // Only the leader of a later term may replace the entry. What is compacted is committed.
        is_for_this_node
            && self.term() <= told.term
            && index > self.base().index
            && self.entry(index).is_none_or(|it| it.id != told.entry)
    }
}
