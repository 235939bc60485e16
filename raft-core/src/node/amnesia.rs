//! Detects amnesia: a member has lost entries which it had acknowledged.
//!
//! Such a member rejects every append, and its leader never goes back below the match index. So it
//! stays behind, and may vote for a candidate that lacks committed entries.
//!
//! The leader cannot be sure of the loss, because a rejection may be an old, delayed one. So it
//! only tells the member what the member acknowledged, and the member checks its own log. That
//! statement stays true however late it arrives. A member that lacks the entry stops.
//!
//! Only the leader that received the acknowledgement can notice the loss. A new leader, or one that
//! has compacted the entry, treats the member as slow and lets it catch up.

use quorum::NodeId;

use super::Node;
use crate::error::Fault;
use crate::types::{EntryId, GroupId, Identity, Term};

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

impl Node {
    /// On a leader: the statement of what `node` has acknowledged.
    #[inline(never)]
    pub(crate) fn acknowledged_by(&self, memory: &[u8], node: NodeId) -> Option<Acknowledged> {
        let slot = self.slots.iter().find(|slot| slot.identity.node == node);
        let slot = slot.filter(|_| self.is_leader())?;
        let matched = slot.progress.matched;
        Some(Acknowledged {
            group: self.storage.group,
            member: slot.identity,
            term: self.term(),
            entry: EntryId::new(matched, self.window.term(memory, matched)?),
        })
    }

    #[inline(never)]
    pub(crate) fn has_lost(&self, memory: &[u8], statement: &Acknowledged) -> bool {
        let EntryId { index, term } = statement.entry;
        let is_for_this_node =
            statement.group == self.storage.group && statement.member == self.storage.identity;
        // The entry may be absent for two valid reasons: the leader of a later term replaced it, or
        // it was committed and compacted.
        is_for_this_node
            && self.term() <= statement.term
            && index > self.window.base().index
            && self.window.term(memory, index) != Some(term)
    }

    /// Stops this node if a leader's statement proves a loss.
    pub(super) fn on_acknowledged(
        &mut self,
        memory: &[u8],
        statement: &Acknowledged,
    ) -> Result<(), Fault> {
        self.check_alive()?;
        match self.has_lost(memory, statement) {
            true => Err(self.fail(Fault::Amnesia)),
            false => Ok(()),
        }
    }
}
