//! The API for membership changes and member capabilities.
//!
//! A member's `Capacity` is its capabilities: its versions and size limits. The *window* holds the
//! uncompacted log.

use clocks::Duration;
use quorum::NodeId;

use super::Raft;
use crate::capacity::Capacity;
use crate::configuration::Change;
use crate::error::ChangeError;
use crate::types::EntryId;

/// # Forced changes of members, and their capabilities
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// As [`change`](Raft::change), but without checking that the voters have responded.
    ///
    /// This is for an operator who knows that the silent voters will return. If a majority never
    /// does, the group is unavailable, and only [`recover`](Raft::recover) helps.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never the two for unresponsive voters, [`ChangeError::Unheard`] and
    /// [`ChangeError::Stranger`]; nothing changed.
    pub fn force_change(&mut self, changes: &[Change]) -> Result<EntryId, ChangeError> {
        let (node, memory) = self.node_and_memory();
        node.force_change(memory, changes)
    }

    /// Changes the group's stickiness period, if this node leads: how long a voter refuses to vote
    /// after hearing from a leader.
    ///
    /// It starts as the bootstrap node's shortest election timeout. No member campaigns sooner,
    /// whatever its own settings, and a leader sends at least two heartbeats per period. So change
    /// it whenever you change the timeouts.
    ///
    /// # Errors
    ///
    /// [`ChangeError`]; nothing changed.
    pub fn change_stickiness(&mut self, stickiness: Duration) -> Result<EntryId, ChangeError> {
        let (node, memory) = self.node_and_memory();
        node.change_stickiness(memory, stickiness)
    }

    /// The capabilities that a member has reported.
    ///
    /// `None` for a non-member, and for a member that has reported nothing: it runs an older
    /// release (protocol version 1), or its driver uses [`poll_transmit`](Raft::poll_transmit),
    /// which cannot send capabilities.
    pub fn capacity(&self, member: NodeId) -> Option<Capacity> {
        self.view().capacity(member)
    }

    /// The capabilities common to all members. Do not propose anything newer than these versions.
    ///
    /// A member that has reported nothing is assumed to run protocol version 1, without limits.
    /// Takes O(members).
    pub fn common_capacity(&self) -> Capacity {
        self.view().common_capacity()
    }
}
