//! Decides whether the state is *current*: it has what the node had before its start, and what was
//! committed when the node last caught up with its leader.
//!
//! A node is not ready before that, in any role. It is not enough that the entries are queued for
//! the state, because a program may query its database directly. The index that the state has to
//! reach stays fixed, so a member that lags a little under load stays ready.
//!
//! The node's own calls wait for the same moment. They would be queued behind those entries anyway,
//! and so a caller that gets an answer finds the node ready.

use std::mem;

use raft_core::LogIndex;

use super::Replica;
use crate::server::Consensus;

pub(super) struct Currency {
    /// The index that the state has yet to reach, or zero.
    end: LogIndex,
    /// Whether the log was not known to have all committed entries in the last turn.
    pub(super) was_behind: bool,
}

impl Currency {
    /// `last` is the end of the log at the start.
    pub(super) const fn new(last: LogIndex) -> Self {
        Currency {
            end: last,
            was_behind: true,
        }
    }

    /// Whether the state has yet to reach entries that the log has.
    pub(super) fn is_replaying(&self) -> bool {
        self.end > LogIndex::ZERO
    }

    /// Whether a new leader proposes no command yet, because it would count among those entries.
    pub(super) fn holds_proposals(&self, raft: &Consensus) -> bool {
        self.was_behind && raft.is_leader()
    }

    /// Whether reads wait. Without a leader the end of the log may never be committed, and local
    /// reads have to work then too.
    pub(super) fn holds_reads(&self, raft: Option<&Consensus>) -> bool {
        self.is_replaying() && raft.is_some_and(|raft| raft.delivered() >= self.end)
    }
}

impl Replica {
    /// Notices that the log has caught up. Call it in each turn, before any read is admitted.
    #[inline]
    pub(super) fn note_catching_up(&mut self) {
        let is_behind = self.reads.is_behind(&self.env);
        if mem::replace(&mut self.currency.was_behind, is_behind) && !is_behind {
            let delivered = self.raft().map_or(LogIndex::ZERO, Consensus::delivered);
            self.currency.end = self.currency.end.max(delivered);
            self.env.review_soon();
        }
    }

    /// Notices that the state has become current.
    #[cold]
    pub(super) fn review_replay(&mut self) {
        let Some(raft) = self.raft() else {
            return;
        };
        // A leader may have replaced the end of the log.
        self.currency.end = self.currency.end.min(raft.last().index);
        if self.applying.applied >= self.currency.end {
            self.currency.end = LogIndex::ZERO;
            self.publish();
            // The calls that have waited go on in the next turn, and the members learn of it.
            self.env.review_soon();
        }
    }
}
