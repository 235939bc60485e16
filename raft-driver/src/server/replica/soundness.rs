//! Judges which voters are sound, for the status, for the guards and for `ok_to_stop`.
//!
//! A member is sound if its latest [summary](super::peers) is recent and says that it is ready. The
//! leader also needs to hear it. A member that sends no summaries counts by its replication
//! progress, which only the leader knows.
//!
//! That judgement can be seconds old, and an idle disk may hang unnoticed. So a [`Probe`] commits an
//! empty entry, and counts only the voters that have stored and applied it.

use std::collections::BTreeSet;
use std::{mem, slice};

use clocks::Instant;
use node_io::health::{Health, Objection, SmallGroups};
use quorum::NodeId;
use raft_core::{LogIndex, Standing};

use super::Replica;
use super::env::Env;
use super::peers::bit_of;
use crate::server::call::{Reply, Slot, answer};
use crate::server::envelope::{self, Note, Readers};
use crate::server::prelude::*;
use crate::server::{Call, Error, Machine, Refusal};

/// A call that asks whether a node may be stopped.
pub(super) struct Probe {
    node: NodeId,
    small_groups: SmallGroups,
    reply: Reply,
    stage: Stage,
    /// On a host of many groups, the host sets it before the probe is judged.
    pub(super) placement: Option<Placement>,
}

enum Stage {
    Unsent,
    Proposed(Call<()>),
    /// An index at or after its entry, and when this node had delivered that entry.
    Delivered(LogIndex, Instant),
}

/// The members that a group is to have.
#[derive(Clone)]
pub(super) struct Placement {
    pub(super) voters: Vec<NodeId>,
    /// The members whose replicas may be about to be deleted.
    pub(super) doubtful: Vec<NodeId>,
}

impl Probe {
    pub(super) const fn new(node: NodeId, small_groups: SmallGroups, reply: Reply) -> Self {
        Probe {
            node,
            small_groups,
            reply,
            stage: Stage::Unsent,
            placement: None,
        }
    }
}

/// Whether another member is ready, and has stored and applied the log up to `index`.
fn has_reached(env: &Env, raft: &Machine, node: NodeId, index: LogIndex) -> bool {
    if raft.is_leader() && !env.is_heard(raft, node) {
        return false;
    }
    match env.summary(node) {
        Some(summary) => summary.is_ready && summary.applied >= index.value(),
        // Every release with hosts sends summaries.
        None if env.is_hosted() => false,
        None => {
            let required = index.max(env.caught_up()).max(LogIndex::new(1));
            raft.is_leader() && raft.matched(node) >= Some(required)
        }
    }
}

/// Whether another member is sound.
pub(super) fn is_sound(env: &Env, raft: &Machine, node: NodeId) -> bool {
    has_reached(env, raft, node, LogIndex::ZERO)
}

/// During a change of the voters, only such a member counts in both majorities.
fn is_full_voter(raft: &Machine, node: NodeId) -> bool {
    let mut members = raft.members();
    members.any(|member| member.identity.node == node && member.standing == Standing::Voter)
}

fn all_voters(raft: &Machine) -> impl Iterator<Item = NodeId> {
    let voters = raft
        .members()
        .filter(|member| member.standing != Standing::Learner);
    voters.map(|member| member.identity.node)
}

/// The health of the group as this node sees it.
pub(super) fn health(env: &Env, raft: &Machine, is_ready: bool) -> Health {
    let counts = |node| match node == raft.identity().node {
        true => is_ready,
        false => is_sound(env, raft, node),
    };
    let has_leader = env.live_leader(raft).is_some_and(counts);
    let judge = |node| {
        (
            node,
            has_leader && is_full_voter(raft, node) && counts(node),
        )
    };
    Health::new(all_voters(raft).map(judge))
}

impl Replica {
    /// Advances the probes, and answers those that have succeeded or have waited long enough.
    pub(super) fn review_probes(&mut self) {
        let mut probes = mem::take(&mut self.probes);
        for probe in &mut probes {
            self.review_probe(probe);
        }
        probes.retain(|probe| !probe.reply.is_done());
        self.probes = probes;
    }

    fn review_probe(&mut self, probe: &mut Probe) {
        let Some(raft) = self.machine.raft() else {
            return;
        };
        // Notes are proposed only after the cluster's first list of members.
        let Some(list) = self.membership.list(raft) else {
            return;
        };
        probe.stage = match mem::replace(&mut probe.stage, Stage::Unsent) {
            Stage::Unsent => {
                let slot = Slot::<()>::new(None);
                let (call, reply): (Call<()>, Reply) = (slot.call(), slot);
                let deadline = self.env.real().saturating_add(self.env.stall_timeout());
                self.deadlines.push(deadline, slice::from_ref(&reply));
                self.proposals
                    .push(envelope::note(Note::Floor(0), Readers::All), reply);
                Stage::Proposed(call)
            }
            Stage::Proposed(call) if call.is_finished() => match call.wait() {
                Ok(()) => Stage::Delivered(raft.delivered(), self.env.now),
                Err(_) => Stage::Unsent,
            },
            stage => stage,
        };
        let Stage::Delivered(index, since) = probe.stage else {
            return;
        };
        if !self.env.is_hosted() {
            let mut members = raft.members().map(|member| member.identity.node);
            if list.get(probe.node).is_none() && !members.any(|node| node == probe.node) {
                return probe
                    .reply
                    .fail(Error::Refused(Refusal::NotAMember(probe.node)));
            }
            let voters = list.iter().filter(|(_, listing)| listing.is_voter);
            probe.placement = Some(Placement {
                voters: voters.map(|(node, _)| node).collect(),
                doubtful: Vec::new(),
            });
        }
        let is_overdue = self.env.since(since) > self.env.summary_age_max();
        match self.judge_probe(raft, probe, index) {
            Ok(()) => answer(&probe.reply, ()),
            Err(objection) if is_overdue || objection == Objection::SmallGroup => {
                probe.reply.fail(Error::NotOkToStop(objection.to_string()));
            }
            Err(_) => {}
        }
    }

    /// The group must keep a majority of today's voters, and of those that it is about to have.
    fn judge_probe(&self, raft: &Machine, probe: &Probe, index: LogIndex) -> Result<(), Objection> {
        let (env, own) = (&self.env, raft.identity().node);
        let placement = probe.placement.as_ref().ok_or(Objection::Unknown)?;
        let has_confirmed = |node: &NodeId| {
            let has_entry = match *node == own {
                true => self.waiting().is_none() && env.peers.stored >= index,
                false => has_reached(env, raft, *node, index),
            };
            has_entry && is_full_voter(raft, *node) && !placement.doubtful.contains(node)
        };
        let mut sound: Vec<NodeId> = all_voters(raft).filter(has_confirmed).collect();

        // The others must also reach each other, which a stale address can prevent. Only the
        // members that send summaries at all can be missed.
        let remaining = sound.iter().filter(|node| **node != probe.node);
        let senders = remaining.filter(|node| **node == own || env.summary(**node).is_some());
        let expected = senders.fold(0, |bits, node| bits | bit_of(raft, *node));
        sound.retain(|node| {
            let unheard = env.summary(*node).map_or(0, |summary| summary.unheard);
            *node == probe.node || unheard & expected == 0
        });

        let health = |voters: &BTreeSet<NodeId>| {
            Health::new(voters.iter().map(|node| (*node, sound.contains(node))))
        };
        let planned: BTreeSet<NodeId> = placement.voters.iter().copied().collect();
        health(&planned).ok_to_stop(probe.node, probe.small_groups)?;
        // A learner that runs can get its vote at any moment.
        let runs = |node: &NodeId| *node == own || env.summary(*node).is_some();
        let current = all_voters(raft).chain(planned.into_iter().filter(runs));
        health(&current.collect()).ok_to_stop(probe.node, probe.small_groups)
    }
}
