//! The part of a member's status that its host adds up over all groups.

use node_io::health::Gauges;

use super::Hosted;
use crate::server::Status;
use crate::server::replica::membership::voters;
use crate::server::replica::soundness::is_sound;

#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) struct Condition {
    pub(crate) is_ready: bool,
    pub(crate) has_alarm: bool,
    pub(crate) health: Gauges,
}

impl Condition {
    pub(in crate::server::replica) fn of(status: &Status) -> Self {
        let mut health = status.health.gauges(status.id);
        // A quiescent follower gets no updates, so it leaves the group's health to its leader.
        if !status.is_leader() {
            health.can_commit = status.leader.is_some();
        }
        // A group of one or two tolerates no failure. It would always be the worst, and hide the
        // others.
        if !status.is_leader() || status.members.len() <= 2 {
            health.failure_tolerance = None;
        }
        Condition {
            is_ready: status.is_ready(),
            has_alarm: !status.alarms.is_empty(),
            health,
        }
    }
}

impl Hosted {
    pub(crate) const fn condition(&self) -> Condition {
        self.replica.report.condition
    }

    /// Whether the replica waits for a summary: for a health probe, or as the leader of a voter
    /// that responds but is not known to be ready. The group must then stay awake, because a
    /// quiescent member does not repeat a lost summary.
    pub(super) fn must_stay_awake(&self) -> bool {
        let env = &self.replica.env;
        let Some(raft) = self.raft() else {
            return false;
        };
        let mut others = voters(raft).filter(|node| *node != raft.identity().node);
        let is_in_doubt = |node| env.is_heard(raft, node) && !is_sound(env, raft, node);
        !self.replica.probes.is_empty() || (raft.is_leader() && others.any(is_in_doubt))
    }
}
