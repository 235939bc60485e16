//! Running totals over a host's replicas. They are updated whenever a replica changes, so that the
//! host's status takes constant time while no replica has an alarm.
//!
//! The replica table stores each replica's last [`Contribution`]. After each call into a replica,
//! it replaces the old contribution in the [`Counts`] with the new one. The *catalog* is the host's
//! internal group, which records the placement of all others.

use node_io::health::Gauges;

use crate::server::format::group::SLOTS_MAX;
use crate::server::replica::hosted::{Condition, Hosted};

/// One replica's contribution to the counts. The default contributes nothing.
#[derive(Clone, Copy, PartialEq, Default)]
pub(super) struct Contribution {
    /// False for the catalog's replica, which counts only for the health.
    is_user_group: bool,
    is_running: bool,
    leads: bool,
    is_asleep: bool,
    has_leader: bool,
    condition: Condition,
}

impl Contribution {
    /// Returns the contribution of a running replica.
    pub(super) fn of(replica: &Hosted, is_user_group: bool) -> Self {
        let raft = replica.raft();
        Contribution {
            is_user_group,
            is_running: true,
            leads: raft.is_some_and(|raft| raft.is_leader()),
            is_asleep: replica.is_asleep(),
            has_leader: raft.is_some_and(|raft| raft.leader().is_some()),
            condition: replica.condition(),
        }
    }
}

/// The totals. The visible fields are those of [`Status`](super::Status), and count only the
/// application's groups. The private ones also count the catalog's replica.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) running: usize,
    pub(super) leading: usize,
    pub(super) asleep: usize,
    pub(super) with_leader: usize,
    pub(super) ready: usize,
    pub(super) alarmed: usize,
    pub(super) backlog_millis: u64,
    /// How many replicas report that their group can commit.
    committing: usize,
    /// How many replicas report that they may be stopped.
    ok_to_stop: usize,
    /// At index `n`: how many replicas report that their group tolerates `n` more failures.
    by_tolerance: [usize; SLOTS_MAX],
}

impl Counts {
    /// Subtracts a replica's old contribution, and adds its new one.
    pub(super) fn replace(&mut self, old: Contribution, new: Contribution) {
        self.add(old, -1);
        self.add(new, 1);
    }

    /// Adds the contribution if `step` is 1, and subtracts it if `step` is -1.
    fn add(&mut self, contribution: Contribution, step: isize) {
        let add = |count: &mut usize, holds: bool| {
            *count = count.saturating_add_signed(step * isize::from(holds));
        };
        let condition = contribution.condition;
        if contribution.is_user_group {
            add(&mut self.running, contribution.is_running);
            add(&mut self.leading, contribution.leads);
            add(&mut self.asleep, contribution.is_asleep);
            add(&mut self.with_leader, contribution.has_leader);
            add(&mut self.ready, condition.is_ready);
            add(&mut self.alarmed, condition.has_alarm);
            let change = step as i64 * i64::from(condition.backlog_millis);
            self.backlog_millis = self.backlog_millis.saturating_add_signed(change);
        }

        let health = condition.health;
        add(&mut self.committing, health.can_commit);
        add(&mut self.ok_to_stop, health.is_ok_to_stop);
        if let Some(tolerance) = health.failure_tolerance
            && let Some(count) = self.by_tolerance.get_mut(tolerance)
        {
            add(count, true);
        }
    }

    /// Returns the worst value of each gauge among the host's replicas, of which there are
    /// `members`. A replica that is not running counts as unable to commit, and as not safe to
    /// stop.
    pub(super) fn health(&self, members: usize) -> Gauges {
        Gauges {
            can_commit: self.committing >= members,
            failure_tolerance: self.by_tolerance.iter().position(|count| *count > 0),
            is_ok_to_stop: self.ok_to_stop >= members,
        }
    }
}
