//! Raises the version floor: the [`VERSION`](crate::server::StateMachine::VERSION) below which a
//! program must not apply the log.
//!
//! In a rolling upgrade, the application sends new kinds of commands once `common_version` in the
//! node's status allows it. An older program might decode such a command and silently ignore a
//! field. So the status reports only a floor that is committed, and an older program stops at the
//! entry that raises it. Snapshots need no extra protection, because each records the version of
//! its writer.
//!
//! Release 3 of this library knows no floor. While a member may run that release, or
//! `Settings::hold_version` is in use, the entry has a form that the release ignores. Otherwise it
//! has a form at which the release stops, so that a rollback to it is safe too.

use clocks::Instant;
use quorum::NodeId;

use super::env::Env;
use super::proposals::Proposals;
use crate::server::Machine;
use crate::server::call::{Reply, Slot};
use crate::server::envelope::{self, Note, Readers};
use crate::server::roster::Roster;

/// This node's attempt to raise the floor.
#[derive(Default)]
pub(super) struct Floor {
    /// Since when all members have announced a version above the floor.
    exceeded_since: Option<Instant>,
    /// The call of the entry in flight that raises the floor.
    proposal: Option<Reply>,
}

impl Floor {
    /// Proposes a higher floor once all members support it. `list` is the replicated list of
    /// members, which also holds the committed floor.
    pub(super) fn review(
        &mut self,
        env: &Env,
        raft: &Machine,
        list: &Roster,
        proposals: &mut Proposals,
    ) {
        let common = raft.common_version();
        self.proposal.take_if(|reply| reply.is_done());
        if common <= list.floor || self.proposal.is_some() {
            self.exceeded_since = None;
            return;
        }

        // A member that sends status summaries runs a release that knows the floor. If some member
        // sends none, wait for as long as a summary could take to arrive.
        let sends_summaries = |node| env.summary(node).is_some();
        let has_waited =
            env.since(*self.exceeded_since.get_or_insert(env.now)) > env.summary_age_max();
        let all_know_floor = raft.is_leader() && raft.others().all(sends_summaries);

        // `u8::MAX` means that no version is held.
        let readers = if all_know_floor && env.settings.version_held == u8::MAX {
            Readers::Current
        } else if all_know_floor || has_waited {
            // After the wait a follower proposes too, because it may have lost the floor in a
            // snapshot from release 3.
            Readers::All
        } else {
            return;
        };

        let reply = self.proposal.insert(Slot::<()>::new(None)).clone();
        proposals.push(envelope::note(Note::Floor(common), readers), reply);
    }
}

/// Whether a member's version is known to reach the floor. A member below it is about to stop, and
/// must not become a voter.
pub(super) fn is_reached(env: &Env, raft: &Machine, list: &Roster, node: NodeId) -> bool {
    let version = env.summary(node).map(|summary| summary.version);
    version.unwrap_or_else(|| raft.common_version()) >= list.floor
}
