//! Says what the commands in flight wait for, for the checks of health and for the debug log.

use raft_core::LogIndex;

use super::Proposals;
use crate::server::Consensus;
use crate::server::replica::env::Env;

impl Proposals {
    /// The highest index at which a leader has appended a single command of this node that still
    /// waits, or zero.
    pub(in crate::server::replica) fn last_proposed(&self) -> LogIndex {
        self.proposed
            .back()
            .map_or(LogIndex::ZERO, |(id, _)| id.index)
    }

    /// Why commands are not committed yet, if any wait. The commands that have come furthest
    /// decide, because they hold up the others.
    pub(in crate::server::replica) fn obstacle(
        &self,
        env: &Env,
        raft: &Consensus,
    ) -> Option<&'static str> {
        let is_in_log = !self.proposed.is_empty() || self.bundles.first().is_some();
        if !is_in_log && self.sent.is_empty() && self.queued() == 0 {
            return None;
        }

        Some(if env.live_leader(raft).is_none() {
            "no leader is known"
        } else if is_in_log && raft.is_leader() {
            "a majority has not stored them"
        } else if is_in_log {
            "the leader has appended them, and has not reported them as committed"
        } else if !self.sent.is_empty() {
            "the leader has not answered the forwarded commands"
        } else if self.queue.is_empty() && self.throttle.is_none() {
            "the log holds enough work for the state machine"
        } else if raft.transferring_to().is_some() {
            "the leadership is being transferred"
        } else if raft.is_leader() && self.is_holding {
            "the cluster first commits the version of its state machine"
        } else if raft.is_leader() {
            "the log window of this node or of a voter has no room"
        } else if !raft.is_seated() {
            "this node is not a member yet"
        } else if self.paused_until.is_some() || self.throttle.is_some() {
            "the leader has refused them"
        } else {
            "the link to the leader is busy"
        })
    }
}
