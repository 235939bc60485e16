//! Decides when the members compare their states without being asked.
//!
//! The leader proposes a comparison once a member has caught up after its start, and a [`PERIOD`]
//! after the first command that no comparison has covered. So an idle group compares nothing.
//!
//! After each comparison the group rests for [`REST_PER_COST`] times as long as its slowest member
//! has needed. Only an `ok_to_stop` that waits for a comparison cuts the rest short. Otherwise a
//! rollout would pause after each member, for minutes if the state is large.

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Verifier;
use super::announcement::Start;
use crate::server::Consensus;
use crate::server::replica::env::Env;

/// The longest time from a command to its comparison, unless the group has to rest.
pub(super) const PERIOD: Duration = Duration::from_secs(60);
/// A host spreads the comparisons of its groups over this time.
const STAGGER_MAX: Duration = Duration::from_secs(20);
/// Keeps comparisons below 1 % of the state's time.
const REST_PER_COST: u64 = 100;
/// The longest time for which an unfinished digest delays the next comparison. That member's disk
/// may hang, which must not end the comparisons of the others.
const DIGEST_WAIT_MAX: Duration = Duration::from_secs(600);

/// What has happened since the last comparison.
#[derive(Default)]
pub(in crate::server::replica) struct Schedule {
    /// The progress of the comparison after this node's start.
    pub(super) start: Start,
    /// Whether this node had caught up at the last review.
    is_ready: bool,
    /// Since when some member is known to wait for the comparison after its start.
    start_due_since: Option<Instant>,
    /// The count of [`changes`] at the last comparison.
    changes_compared: u64,
    /// When a later change was first noticed.
    changed_at: Option<Instant>,
    /// On a host: this group's offset from the others.
    stagger: Duration,
    /// When this node is to propose the next comparison, as of the last review.
    pub(in crate::server::replica) due: Option<Instant>,
}

/// How often the state has changed since the node started.
const fn changes(env: &Env) -> u64 {
    env.counters.commands_committed + env.counters.snapshots_installed
}

impl Schedule {
    /// Offsets this group from the others of its host, by the number of its slot.
    pub(in crate::server::replica) const fn stagger(&mut self, slot: u32) {
        // Reversing the bits spreads consecutive numbers evenly, however few they are.
        let parts = (slot.reverse_bits() >> 16) as u64;
        self.stagger = STAGGER_MAX.saturating_mul(parts).saturating_div(1 << 16);
    }

    /// The stage of this node's start, as the members get it. They do not wait for a member that
    /// has fallen behind.
    pub(super) const fn announced_start(&self) -> Start {
        if self.is_ready {
            self.start
        } else {
            Start::Pending
        }
    }

    /// Notices changes of the state, and the end of this node's start.
    pub(super) fn review(&mut self, env: &Env, is_ready: bool, is_restart: bool) {
        if changes(env) > self.changes_compared {
            self.changed_at.get_or_insert(env.now);
        }
        self.is_ready = is_ready;
        if is_ready && self.start == Start::Pending {
            self.start = if is_restart || changes(env) > 0 {
                Start::Due
            } else {
                Start::Compared
            };
        }
    }

    /// Records that a comparison has begun, which covers all changes so far.
    pub(super) fn note_round(&mut self, env: &Env) {
        self.changes_compared = changes(env);
        self.changed_at = None;
        self.start_due_since = None;
        self.due = None;
        if self.start != Start::Compared {
            self.start = Start::Comparing;
        }
    }

    /// Records that this node has missed the latest comparison. It asks for another one, as it does
    /// after a start.
    pub(super) const fn note_abandoned(&mut self) {
        self.start = Start::Due;
    }
}

impl Verifier {
    /// Whether there is anything to compare, and no member is known not to take part.
    pub(super) fn is_automatic(&self, env: &Env, raft: &Consensus) -> bool {
        let takes_part = |node| {
            let summary = env.summaries.latest(node);
            summary.is_none_or(|it| it.announcement.is_some_and(|it| it.is_automatic))
        };
        env.compares_by_itself()
            && (raft.others().next().is_some() || self.divergence.is_suspect)
            && raft.others().all(takes_part)
    }

    /// The stage of a member's start, if it is known.
    pub(super) fn start_of(&self, env: &Env, node: NodeId) -> Option<Start> {
        if node == env.shared.id {
            return Some(self.schedule.announced_start());
        }
        env.announcement(node).map(|announced| announced.start)
    }

    /// When the group has rested after its last comparison.
    fn rested_at(&self, env: &Env, raft: &Consensus) -> Instant {
        let costs = raft.others().filter_map(|node| {
            let digest = env.summaries.latest(node)?.announcement?.digest?;
            Some(Duration::from_micros(digest.cost_micros))
        });
        let cost = costs.fold(self.cost, Duration::max);
        let attempts = u64::from(self.round.retries) + 1;
        let mut rest = cost.saturating_mul(REST_PER_COST * attempts);

        // The cost of an unfinished digest is not known yet.
        let is_digesting = |node| env.summary(node).is_some_and(|it| it.is_digesting);
        if self.is_digesting() || raft.others().any(is_digesting) {
            rest = rest.max(DIGEST_WAIT_MAX);
        }
        self.round.began.saturating_add(rest)
    }

    /// Returns when this node is to propose a comparison, if at all. `is_asked` says whether it has
    /// an open call of `ok_to_stop`.
    pub(super) fn next_comparison(
        &mut self,
        env: &Env,
        raft: &Consensus,
        is_asked: bool,
    ) -> Option<Instant> {
        // A member that has not reached the last entry is still going to take part in that round.
        let has_missed_round = |node| {
            let summary = env.summary(node);
            summary.is_none_or(|summary| summary.applied >= self.round.index.value())
        };
        let is_due = |node| self.start_of(env, node) == Some(Start::Due) && has_missed_round(node);
        let is_start_due = raft.nodes().any(is_due);
        let since = self.schedule.start_due_since.unwrap_or(env.now);
        self.schedule.start_due_since = is_start_due.then_some(since);

        if !self.is_automatic(env, raft) {
            return None;
        }
        // However cheap a comparison is, a member that keeps missing them must not flood the log.
        let soonest = self.round.began.saturating_add(env.election_min);
        if is_start_due && is_asked {
            return Some(soonest);
        }

        let schedule = &self.schedule;
        let after_start = is_start_due.then(|| since.saturating_add(schedule.stagger));
        let delay = PERIOD.saturating_sub(schedule.stagger);
        let after_change = schedule.changed_at.map(|at| at.saturating_add(delay));
        let wanted = after_start.into_iter().chain(after_change).min();
        let wanted = wanted.filter(|_| raft.is_leader())?;
        Some(wanted.max(soonest).max(self.rested_at(env, raft)))
    }
}
