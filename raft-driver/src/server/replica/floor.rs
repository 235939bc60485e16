//! Raises the version floor: the [`VERSION`](crate::server::StateMachine::VERSION) below which a
//! program must not apply the log.
//!
//! Callers send new kinds of commands once `common_version` allows it, and an older program might
//! decode those and ignore a field. So `common_version` reports only a floor that is committed, and
//! such a program stops at that entry. Snapshots need no more: each has the version of its writer.
//!
//! Commit 14c6d6c0 knows no floor. While a member may run it, or the version is held, the entry has
//! a form that it ignores. Otherwise the entry has a form at which that release stops, so that a
//! rollback to it is safe too.

use clocks::Instant;
use quorum::NodeId;

use super::env::Env;
use super::peers::others;
use super::proposals::Proposals;
use crate::server::Machine;
use crate::server::call::{Reply, Slot};
use crate::server::envelope::{self, Note, Readers};
use crate::server::roster::Roster;

#[derive(Default)]
pub(super) struct Floor {
    /// Since when all members have announced a version above the floor.
    exceeded_since: Option<Instant>,
    proposal: Option<Reply>,
}

impl Floor {
    pub(super) fn review(
        &mut self,
        env: &Env,
        raft: &Machine,
        list: &Roster,
        proposals: &mut Proposals,
    ) {
        let common = raft.common_version();
        self.proposal.take_if(|it| it.is_done());
        if common <= list.floor || self.proposal.is_some() {
            self.exceeded_since = None;
            return;
        }
        let is_new = |node| env.summary(node).is_some();
        let has_waited =
            env.since(*self.exceeded_since.get_or_insert(env.now)) > env.summary_age_max();
        let is_certain = raft.is_leader() && others(raft).all(is_new);
        let readers = match is_certain {
            true if env.settings.version_held == u8::MAX => Readers::Current,
            true => Readers::All,
            // A follower may have lost the floor in a snapshot of commit 14c6d6c0.
            false if has_waited => Readers::All,
            false => return,
        };
        let reply = self.proposal.insert(Slot::<()>::new(None)).clone();
        proposals.push(envelope::note(Note::Floor(common), readers), reply);
    }
}

/// Whether a member is known to reach the floor. One that does not is about to stop, and must not
/// get a vote.
pub(super) fn is_reached(env: &Env, raft: &Machine, list: &Roster, node: NodeId) -> bool {
    let version = env.summary(node).map(|it| it.version);
    version.unwrap_or_else(|| raft.common_version()) >= list.floor
}
