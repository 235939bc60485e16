//! Creates a cluster at a node that is already running, for `Handle::create_cluster`.
//!
//! The node may only have lost its directory, so it first *listens* for a running cluster. A leader
//! invites it, which makes it join. Any other member shows itself by its handshake or by its status
//! summary. If none does, the node bootstraps a cluster as the only initial member would.
//!
//! The call ends with the cluster's first snapshot, so that the cluster can take new members and
//! can replace a lost database.

use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::GroupId;

use crate::server::calls::call::{Phase, Reply, answer};
use crate::server::jobs::saver::Need;
use crate::server::replica::env::{Env, log};
use crate::server::replica::report::REVIEW_INTERVAL_MAX;
use crate::server::replica::{Replica, version_floor};
use crate::server::{Error, Refusal, Stop};

/// The open calls that create a cluster, and their progress.
#[derive(Default)]
pub(in crate::server::replica) struct Creation {
    /// The calls that wait for the end of the listening.
    listening: Vec<Reply>,
    /// For how long the node has listened, and when that was last counted.
    listened: (Duration, Instant),
    /// The listening time of a transport with a handshake, which is shorter than the replica's.
    dial_time: Option<Duration>,
    /// The calls that have created the cluster, and wait for its list of members and its version.
    created: Vec<Reply>,
}

impl Creation {
    /// Fails the calls that have had no effect yet.
    fn refuse(&mut self, refusal: Refusal) {
        for reply in self.listening.drain(..) {
            reply.fail(Error::Refused(refusal));
        }
    }

    /// Counts the time since the last review. Returns whether the node has listened long enough.
    fn has_listened(&mut self, env: &Env) -> bool {
        let (total, counted_at) = &mut self.listened;
        // A stall of the process does not use up the time.
        let passed = env.since(mem::replace(counted_at, env.now));
        *total = total.saturating_add(passed.min(REVIEW_INTERVAL_MAX));
        *total >= self.dial_time.unwrap_or(env.listening_time())
    }
}

impl Replica {
    /// Tells the replica its own address, and the time within which every running member that knows
    /// that address dials it.
    pub(crate) fn note_network(&mut self, address: &str, dial_time: Duration) {
        self.membership.note_address(self.env.shared.id, address);
        self.creation.dial_time = Some(dial_time);
    }

    /// Begins to listen for a running cluster, or lets the call share the listening in progress.
    pub(in crate::server::replica) fn request_creation(&mut self, reply: Reply) {
        if let Some(raft) = self.raft() {
            return reply.fail(Error::Refused(Refusal::InCluster(raft.group())));
        }
        if !self.admission.initial_members().is_empty() {
            return reply.fail(Error::Refused(Refusal::InitialMember));
        }

        let creation = &mut self.creation;
        creation.listening.retain(|reply| !reply.is_done());
        if creation.listening.is_empty() {
            creation.listened = (Duration::ZERO, self.env.now);
        }
        creation.listening.push(reply);
    }

    /// Reports that `peer`, a member of `cluster`, knows this node as a member too.
    pub(crate) fn refuse_creation(&mut self, peer: NodeId, cluster: GroupId) {
        self.creation.refuse(Refusal::KnownTo { peer, cluster });
    }

    /// Creates the cluster once the node has listened. Call it in each review, before the origin of
    /// the cluster is stored.
    pub(in crate::server::replica) fn review_creation(&mut self) -> Result<(), Stop> {
        let (creation, env) = (&mut self.creation, &self.env);
        if let Some(raft) = self.machine.raft() {
            creation.refuse(Refusal::InCluster(raft.group()));
            return Ok(());
        }
        if creation.listening.is_empty() || !creation.has_listened(env) {
            return Ok(());
        }

        // A call that has reached its deadline was told that it had no effect.
        let open = creation.listening.drain(..);
        creation.created = open.filter(|reply| reply.enter(Phase::Sent)).collect();
        for reply in &creation.created {
            // Saving a large state may take longer than any timeout.
            env.shared.open_calls().remove_deadline(reply);
        }
        if !creation.created.is_empty() {
            self.admission.bootstrap_alone(&mut self.machine, env.now)?;
        }
        Ok(())
    }

    /// Passes the calls on to the first snapshot, once the new cluster takes commands. Call it
    /// after the status was published.
    pub(in crate::server::replica) fn finish_creation(&mut self) {
        if self.creation.created.is_empty() {
            return;
        }

        let env = &self.env;
        let is_formed = |raft: &&_| {
            self.membership.list(*raft).is_some()
                && !version_floor::holds_commands(env, *raft, &self.membership.roster)
        };
        let Some(raft) = self.machine.raft().filter(is_formed) else {
            return;
        };

        for reply in self.creation.created.drain(..) {
            if env.settings.version_held == u8::MAX {
                // A checkpoint would not do for a state on disk. Its index may still be zero, so it
                // could not tell that database from an empty one.
                self.store.wanted = Some(Need::Required);
                self.store.request(raft.delivered(), reply);
            } else {
                log!(
                    warn,
                    env,
                    "the new cluster has no snapshot, because `hold_version` is set; if it begins \
                     with data, call `snapshot` before you add members"
                );
                answer(&reply, ());
            }
        }
    }
}
