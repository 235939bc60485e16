//! Detects amnesia: a member has lost entries which it had acknowledged.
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
    /// On a leader: checks whether a frame contradicts an earlier acknowledgement. It does if its
    /// sender rejects an append for lack of an entry that it had acknowledged.
    ///
    /// If so, send the result to that member, which passes it to [`has_lost`](Raft::has_lost). Call
    /// this with every frame, before [`handle_frame`](Raft::handle_frame). It reads only two bytes
    /// of a frame that is not a rejection.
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
        let member = self.members().find(|member| member.identity.node == from)?;
        Some(Acknowledged {
            group: self.group(),
            member: member.identity,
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
    pub fn has_lost(&self, statement: &Acknowledged) -> bool {
        let index = statement.entry.index;
        let is_for_this_node =
            statement.group == self.group() && statement.member == self.identity();
        // The entry may be absent for two valid reasons: the leader of a later term replaced it, or
        // it was committed and compacted.
        is_for_this_node
            && self.term() <= statement.term
            && index > self.base().index
            && self
                .entry(index)
                .is_none_or(|entry| entry.id != statement.entry)
    }
}
