//! Compares each node's own readiness with what keeps it from serving, also during faults.

use std::collections::VecDeque;
use std::time::Duration;

use raft_driver::server::{Status, Waiting};

use super::run::{ELECTION_MIN, FRAME_DELAY_MAX, World};
use super::{Flaw, Invariant};

/// The longest stall timeout, and one more part for the age of a status.
const UNAPPLIED_TIME_MAX: Duration = ELECTION_MIN.saturating_mul(9);
/// A follower's last read counts for one of the longest election timeouts more than that. Frames
/// that were in flight before the cut may travel there and back.
const CUT_OFF_TIME_MAX: Duration = UNAPPLIED_TIME_MAX
    .saturating_add(ELECTION_MIN.saturating_mul(2))
    .saturating_add(FRAME_DELAY_MAX.saturating_mul(2));

/// What keeps one node from serving, since its latest start.
#[derive(Default)]
pub(super) struct Obstacles {
    /// Delivered indexes that it has not applied, and when each was seen.
    unapplied: VecDeque<(u64, Duration)>,
    cut_off_since: Option<Duration>,
}

impl World {
    /// Whether a node exchanges frames with a voter that does so with a majority. A node that joins
    /// or lags does not know the voters, so the list of a voter that is ahead of it counts too.
    fn can_have_leader(&self, id: u64, status: &Status) -> bool {
        let running = self.cluster.running();
        let connects = |from, to| running.contains(&to) && self.cluster.connects(from, to);
        let are_linked =
            |one, other| one == other || (connects(one, other) && connects(other, one));
        let can_lead = |leader, status: &Status| {
            let voters = status.members.iter().filter(|member| member.is_voter);
            let voters: Vec<u64> = voters.map(|member| member.id.value()).collect();
            let linked = voters.iter().filter(|voter| are_linked(leader, **voter));
            voters.contains(&leader) && 2 * linked.count() > voters.len()
        };
        let can_lead_by_newer_list = |leader| {
            let theirs = self.cluster.handle(leader).status();
            theirs.applied_index > status.applied_index && can_lead(leader, &theirs)
        };
        let mut linked = running.iter().copied().filter(|node| are_linked(id, *node));
        linked.any(|node| can_lead(node, status) || can_lead_by_newer_list(node))
    }

    fn reported_readiness(&self, status: &Status) -> bool {
        let is_feigned = match self.flaw {
            Some(Flaw::ReadyWhileSlow) => {
                status.waiting == Some(Waiting::Backlog) && status.alarms.is_empty()
            }
            Some(Flaw::ReadyWhileCutOff) => status.leader.is_none(),
            _ => false,
        };
        status.is_ready() || is_feigned
    }

    pub(super) fn check_readiness(&mut self, id: u64, status: &Status) {
        let Some(delivered) = self.cluster.raft(id).map(|raft| raft.delivered().value()) else {
            return;
        };
        let now = self.cluster.elapsed();
        let can_have_leader = self.can_have_leader(id, status);

        let obstacles = self.watch.obstacles.entry(id).or_default();
        obstacles.unapplied.push_back((delivered, now));
        obstacles
            .unapplied
            .retain(|(index, _)| *index > status.applied_index);
        obstacles.cut_off_since = obstacles
            .cut_off_since
            .or(Some(now))
            .filter(|_| !can_have_leader);

        let unapplied_since = obstacles.unapplied.front().map(|(_, since)| *since);
        for (case, since, time_max) in [
            (
                "not ready behind a backlog",
                unapplied_since,
                UNAPPLIED_TIME_MAX,
            ),
            (
                "not ready while cut off",
                obstacles.cut_off_since,
                CUT_OFF_TIME_MAX,
            ),
        ] {
            let Some(since) = since.filter(|since| now - *since > time_max) else {
                continue;
            };
            if self.reported_readiness(status) {
                Invariant::HonestReadiness.broken(format!(
                    "node {id} should be {case}, which began at {since:?}\n{:?}",
                    self.cluster
                ));
            }
            self.coverage.add(case, 1);
        }
    }
}
