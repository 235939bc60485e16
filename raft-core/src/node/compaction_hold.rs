//! Delays compaction on the leader while a follower catches up from the current snapshot.
//!
//! If the leader compacts during a snapshot transfer, the follower has to start over with the new
//! snapshot. When transfers take longer than the interval between compactions, it never catches up.
//! The same happens if the entries after the snapshot are compacted before the follower gets them.
//!
//! So compaction can wait until every follower that was sent a chunk of the current snapshot has
//! acknowledged the entries to be dropped. A dead follower must not pin the log: the hold ends a
//! fixed time after the first chunk was sent to any follower, or earlier if the window fills. Each
//! new snapshot gets the full time again.
//!
//! A follower that is served old entries from the driver's storage does not delay compaction.
//! `compact` has no `now` argument and uses the time of the previous call. So an expired hold ends
//! only once some call has passed in a later time.
//!
//! The state is one timestamp per leader and one flag per member. A check is O(members).
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *slot* is a member's row
//! in the member table.

use clocks::{Duration, Instant};
use quorum::{Member, NodeId};

use super::{Node, Role};
use crate::compiled;
use crate::types::LogIndex;

impl Node {
    /// The follower that holds back compaction up to `index`, and when the hold expires.
    pub(crate) fn held(&self, index: LogIndex) -> Option<(NodeId, Instant)> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let until = leader
            .first_chunk_at
            .filter(|_| compiled::CATCH_UP)?
            .saturating_add(self.config.hold_longest);
        if self.now >= until || self.window.is_filled(self.config.hold_percent) {
            return None;
        }
        let lagging = self
            .slots
            .iter()
            .find(|slot| slot.progress.got_chunks && slot.progress.matched < index)?;
        Some((lagging.identity.node, until))
    }

    /// Records that a snapshot chunk is being sent to this member.
    pub(super) fn note_chunk_sent(&mut self, member: Member) {
        if !compiled::CATCH_UP || self.config.hold_longest == Duration::ZERO {
            return;
        }
        let now = self.now;
        if let Role::Leader(leader) = &mut self.role {
            leader.first_chunk_at.get_or_insert(now);
        }
        if let Some(slot) = self.slot_mut(member) {
            slot.progress.got_chunks = true;
        }
    }

    /// Ends the hold, because the snapshot was replaced.
    pub(super) fn release_hold(&mut self) {
        if compiled::CATCH_UP
            && let Role::Leader(leader) = &mut self.role
            && leader.first_chunk_at.take().is_some()
        {
            for slot in self.slots.iter_mut() {
                slot.progress.got_chunks = false;
            }
        }
    }
}
