//! The public calls with which a leader changes its group, and what it knows of its members for that.

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Raft;
use crate::capacity::Capacity;
use crate::configuration::Change;
use crate::error::ChangeError;
use crate::types::EntryId;

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Changes the membership, if this node leads and the group can go on afterwards: all `changes` in one step. A change of
    /// voters passes through a joint configuration, which the leader ends by itself.
    ///
    /// It refuses a change if too few of the voters that there would be have answered this leader lately, if it gives a vote to a
    /// node that has not answered yet, or if one of the voters cannot hold the new configuration. So let a node in as a learner
    /// first, and promote it once it answers. And it adds no member while a voter that stays has never said how many it can hold:
    /// bring that one back first, remove it, or promise that [members are alike](crate::ConfigBuilder::members_alike).
    /// Work: O(members²), and O(entries of the window).
    ///
    /// It also refuses, with [`ReconfigureError::Pending`](crate::error::ReconfigureError::Pending), while a voter lacks an entry
    /// that is too long for the window or the frames of one of them. Try again when the log is compacted: then it gets the snapshot.
    ///
    /// # Errors
    ///
    /// [`ChangeError`]; nothing changed.
    #[doc(alias = "propose_conf_change")]
    pub fn change(&mut self, now: Instant, changes: &[Change]) -> Result<EntryId, ChangeError> {
        let (node, memory) = self.parts();
        node.change(memory, now, changes)
    }

    /// The same, whether the voters have answered or not: for an operator who knows that the silent ones will be back. If a majority
    /// never comes back the group stands still, and only [`recover`](Raft::recover) helps.
    ///
    /// # Errors
    ///
    /// [`ChangeError`], but never [`ChangeError::Unheard`] or [`ChangeError::Stranger`]; nothing changed.
    pub fn force_change(&mut self, changes: &[Change]) -> Result<EntryId, ChangeError> {
        let (node, memory) = self.parts();
        node.force_change(memory, changes)
    }

    /// Changes the stickiness of the group, if this node leads: for how long after a voter has heard from a leader it helps no other
    /// node into office. It began as the founder's shortest election timeout. No member campaigns earlier, whatever its own settings
    /// are, and leaders make contact at least twice in that time. So when you change timeouts, change this too.
    ///
    /// # Errors
    ///
    /// [`ChangeError`]; nothing changed.
    pub fn change_stickiness(&mut self, stickiness: Duration) -> Result<EntryId, ChangeError> {
        let (node, memory) = self.parts();
        node.change_stickiness(memory, stickiness)
    }

    /// What a member said that it can read and hold. `None` for a node that is no member, and for a member that has not said
    /// anything: it is of the first version, or its driver uses [`poll_transmit`](Raft::poll_transmit), which cannot carry it.
    pub fn capacity(&self, member: NodeId) -> Option<Capacity> {
        self.view().capacity(member)
    }

    /// What every member can read and hold. A member that has not said anything counts as one of the first version, without
    /// limits. Let nothing into the log that is newer than this says. Work: O(members).
    pub fn common_capacity(&self) -> Capacity {
        self.view().common_capacity()
    }
}
