//! The part of a member's status that its host adds up over all groups, for the host's own status
//! and metrics (`host/counts.rs`).
//!
//! An idle group on a host is *quiescent*: its members send no heartbeats, and no status summaries
//! to each other.

use node_io::health::Gauges;
use quorum::NodeId;

use super::Hosted;
use crate::server::{Alarm, Status};

/// One replica's readiness, alarms, backlog and view of its group's health.
#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) struct Condition {
    pub(crate) is_ready: bool,
    pub(crate) has_alarm: bool,
    pub(crate) health: Gauges,
    pub(crate) backlog_millis: u32,
}

impl Condition {
    /// Extracts the condition from a member's status.
    pub(in crate::server::replica) fn of(status: &Status) -> Self {
        let mut health = status.health.gauges(status.id);
        // A quiescent follower gets no updates, so it leaves the group's health to its leader.
        if !status.is_leader() {
            health.can_commit = status.leader.is_some();
        }
        // A group of one or two tolerates no failure. The host reports the lowest tolerance of all
        // groups, so such a group would hide the others.
        if !status.is_leader() || status.members.len() <= 2 {
            health.failure_tolerance = None;
        }
        Condition {
            is_ready: status.is_ready(),
            has_alarm: !status.alarms.is_empty(),
            health,
            backlog_millis: status.backlog.as_millis().try_into().unwrap_or(u32::MAX),
        }
    }
}

impl Hosted {
    pub(crate) const fn condition(&self) -> Condition {
        self.replica.report.condition
    }

    pub(crate) fn alarms(&self) -> &[Alarm] {
        &self.replica.vitals.alarms
    }

    /// Records whether a member's host is down. The member's last summary would otherwise make it
    /// sound for as long as the group is quiescent. Its next summary also ends the suspicion.
    pub(crate) fn set_suspected(&mut self, host: NodeId, is_down: bool) {
        if let Some((summary, _)) = self.replica.env.summaries.received.get_mut(&host) {
            summary.is_suspected = is_down;
        }
    }
}
