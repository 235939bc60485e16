//! Finds commits and bootstraps that stall although a majority runs, for their alarms.
//!
//! A missing majority shows in the status and in the health of the members. Any other cause would
//! leave a cluster whose members all answer, and which serves nothing.

use quorum::NodeId;

use super::Replica;
use crate::server::Waiting;

impl Replica {
    /// Whether the leader has committed nothing for too long. A leader without a majority steps
    /// down much sooner, which ends that wait.
    pub(super) fn are_commits_stuck(&self) -> bool {
        let env = &self.env;
        let timeout = env.settings.alarm_timeout().into();
        let is_stalled = |raft: &&_| self.vitals.has_commit_waited(env, *raft, timeout);
        let Some(raft) = self.raft().filter(is_stalled) else {
            return false;
        };
        if raft.is_leader() {
            let heard = raft.voters().filter(|node| env.is_heard(raft, *node));
            return 2 * heard.count() > raft.voters().count();
        }

        // A follower may only lag behind a leader that commits.
        let of_leader = raft.leader().and_then(|leader| env.summary(leader));
        of_leader.is_some_and(|it| !it.is_ready && it.applied <= raft.commit().value())
    }

    /// Whether this initial member hears a majority of the initial members, and waits for the
    /// cluster to form. On a host, the catalog shows which groups have not formed.
    pub(super) fn is_bootstrap_held_up(&self) -> bool {
        let env = &self.env;
        let initial = self.admission.initial_members();
        let is_waiting = match self.raft() {
            None => true,
            // Only the leader knows whether a member is still receiving the backup of a restore.
            Some(raft) => {
                raft.is_leader()
                    && self.waiting() == Some(Waiting::Bootstrap)
                    && self.outgoing.snapshots().next().is_none()
            }
        };
        let is_heard = |node: &&NodeId| {
            **node == env.shared.id
                || self.report.hears_seed(env, **node)
                || env.summary(**node).is_some()
        };
        is_waiting
            && !env.is_hosted()
            && initial.len() > 1
            && 2 * initial.iter().filter(is_heard).count() > initial.len()
    }
}
