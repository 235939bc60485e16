//! Decides when the members compare their states without being asked.
//!
//! The leader proposes a comparison once a member has caught up after its start, and a [`PERIOD`]
//! after the first command that no comparison has covered. So an idle group compares nothing.
//!
//! After each comparison the group rests for [`REST_PER_COST`] times as long as its slowest member
//! has needed. Only an `ok_to_stop` that waits for a comparison cuts the rest short. Otherwise a
//! rollout would pause after each member, for minutes if the state is large.
//!
//! All members freeze their states at the same entry, so the whole cluster pauses for that. A
//! comparison after commands therefore also rests for [`REST_PER_PAUSE`] times the longest pause.
//!
//! On a host, a comparison that is due also waits for [its turn](crate::server::replica::hosted).

use clocks::{Duration, Instant};
use quorum::NodeId;

use super::Verifier;
use super::announcement::{Cost, Start};
use crate::server::Consensus;
use crate::server::replica::env::Env;

/// The longest time from a command to its comparison, unless the group has to rest.
pub(super) const PERIOD: Duration = Duration::from_secs(60);
/// Keeps comparisons below 1 % of the state's time.
const REST_PER_COST: u64 = 100;
/// Keeps the pauses for comparisons after commands below 0.01 % of the time.
const REST_PER_PAUSE: u64 = 10_000;
/// The longest time for which an unfinished digest delays the next comparison. That member's disk
/// may hang, which must not end the comparisons of the others.
const DIGEST_WAIT_MAX: Duration = Duration::from_secs(600);

/// Why a comparison is due. The more urgent cause comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::server::replica) enum Cause {
    Start,
    Commands,
}

/// What has happened since the last comparison.
#[derive(Default)]
pub(in crate::server::replica) struct Schedule {
    /// The progress of the comparison after this node's start.
    pub(super) start: Start,
    /// Whether this node had caught up at the last review.
    is_ready: bool,
    /// The count of [`changes`] at the last comparison.
    changes_compared: u64,
    /// When a later change was first noticed.
    changed_at: Option<Instant>,
    /// When and why this node is to propose the next comparison, as of the last review.
    pub(in crate::server::replica) due: Option<(Instant, Cause)>,
    /// Whether a comparison that is due has to wait for its host.
    pub(in crate::server::replica) awaits_turn: bool,
}

/// How often the state has changed since the node started.
const fn changes(env: &Env) -> u64 {
    env.counters.commands_committed + env.counters.snapshots_installed
}

impl Schedule {
    /// Why a comparison is due now, if one is.
    pub(in crate::server::replica) fn cause(&self, env: &Env) -> Option<Cause> {
        let (at, cause) = self.due?;
        (at <= env.now).then_some(cause)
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
            && (raft.others().next().is_some() || self.divergence.is_suspect())
            && raft.others().all(takes_part)
    }

    /// The stage of a member's start, if it is known.
    pub(super) fn start_of(&self, env: &Env, node: NodeId) -> Option<Start> {
        if node == env.shared.id {
            return Some(self.schedule.announced_start());
        }
        env.announcement(node).map(|announced| announced.start)
    }

    /// Whether `ok_to_stop` waits for the comparison after a start. It does not wait for the scan
    /// of a database, which could hold up each step of a rollout for hours.
    pub(super) fn delays_stops(&self, env: &Env) -> bool {
        !(env.format.is_compared_as_stream() && self.divergence.applied_at_start.is_some())
    }

    /// The highest `part` of any member's latest cost, for all attempts of the latest round.
    fn highest(&self, env: &Env, raft: &Consensus, part: fn(Cost) -> u64) -> Duration {
        let cost_of = |node| Some(env.summaries.latest(node)?.announcement?.digest?.cost);
        let costs = raft.others().filter_map(cost_of).map(part);
        let micros = costs.fold(part(self.cost), u64::max);
        Duration::from_micros(micros).saturating_mul(u64::from(self.round.retries) + 1)
    }

    /// The rest that the time for the latest comparison calls for.
    pub(in crate::server::replica) fn rest(&self, env: &Env, raft: &Consensus) -> Duration {
        let total = self.highest(env, raft, |cost| cost.total_micros);
        total.saturating_mul(REST_PER_COST)
    }

    /// Returns when and why this node is to propose a comparison, if at all. `is_asked` says
    /// whether a call of `ok_to_stop` waits for one.
    pub(super) fn next_comparison(
        &self,
        env: &Env,
        raft: &Consensus,
        is_asked: bool,
    ) -> Option<(Instant, Cause)> {
        // A member that has not reached the last entry is still going to take part in that round.
        let has_missed_round = |node| {
            let summary = env.summary(node);
            summary.is_none_or(|summary| summary.applied >= self.round.index.value())
        };
        let is_due = |node| self.start_of(env, node) == Some(Start::Due) && has_missed_round(node);
        let is_start_due = raft.nodes().any(is_due);

        if !self.is_automatic(env, raft) {
            return None;
        }
        // However cheap a comparison is, a member that keeps missing them must not flood the log.
        // A member that still computes a digest would have to defer another.
        let is_digesting = |node| env.summary(node).is_some_and(|it| it.is_digesting);
        let rest_min = if self.is_digesting() || raft.others().any(is_digesting) {
            DIGEST_WAIT_MAX
        } else {
            env.election_min
        };
        let after = |rest: Duration| self.round.began.saturating_add(rest.max(rest_min));
        if is_start_due && is_asked {
            return Some((after(Duration::ZERO), Cause::Start));
        }

        let rested = after(self.rest(env, raft));
        let next = if is_start_due {
            (rested, Cause::Start)
        } else {
            let pause = self.highest(env, raft, |cost| cost.pause_micros);
            let rested = rested.max(after(pause.saturating_mul(REST_PER_PAUSE)));
            let wanted = self.schedule.changed_at?.saturating_add(PERIOD);
            (wanted.max(rested), Cause::Commands)
        };
        raft.is_leader().then_some(next)
    }
}
