//! The leader's contribution to the cluster's clock.
//!
//! A leader stamps each command with the time since its log last changed before its term. All earlier
//! commands had been stamped by then. So its first stamp is at most the time since the command before,
//! whichever leader accepted that, and the clocks of two nodes are never compared.

use clocks::{Duration, Instant};
use raft_core::{EntryId, Term};

use crate::server::Machine;

#[derive(Default)]
pub(super) struct LeaderClock {
    /// The end of the log, and when that was first seen.
    last: (EntryId, Instant),
    /// The term in which this node has led last, and what its stamps count from.
    origin: (Term, Instant),
}

impl LeaderClock {
    /// Call it in every turn, before any command is proposed.
    pub(super) fn observe(&mut self, now: Instant, raft: &Machine) {
        if raft.is_leader() && self.origin.0 != raft.term() {
            self.origin = (raft.term(), self.last.1);
        }
        if self.last.0 != raft.last() {
            self.last = (raft.last(), now);
        }
    }

    pub(super) const fn stamp(&self, now: Instant) -> Duration {
        now.saturating_since(self.origin.1)
    }
}
