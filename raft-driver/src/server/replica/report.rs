//! Works out the node's status and why it waits, and turns changes of it into events.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::atomic::Ordering;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{LogIndex, Role, Seat, Standing};

use super::env::Env;
use super::hosted::Condition;
use super::membership::voters;
use super::{Replica, soundness};
use crate::server::Machine;
use crate::server::prelude::*;
use crate::server::{Event, MemberStatus, Status, Waiting};

/// Newcomers ask in the review, so it is at least this frequent.
pub(super) const REVIEW_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// A seed that has sent nothing for four election timeouts, and for this long, is called silent.
const SEED_SILENCE_MIN: Duration = Duration::from_secs(2);

/// The index of the configuration, whether it is committed, and whether this node is established
/// as the leader. Raft has no event for the last two.
type View = Option<(LogIndex, bool, bool)>;

fn view(raft: Option<&Machine>) -> View {
    let (raft, index) = (raft?, raft?.configuration_index());
    Some((index, index <= raft.commit(), raft.is_established()))
}

/// The voters' latest answers to a pre-vote, and when each last held. An attempt begins without
/// answers, and that must not make a healthy voter look silent.
#[derive(Default)]
struct PreVotes(BTreeMap<NodeId, (Instant, bool)>);

impl PreVotes {
    fn note(&mut self, env: &Env, raft: Option<&Machine>) {
        let Some(raft) = raft.filter(|raft| raft.role() == Role::PreCandidate) else {
            return self.0.clear();
        };
        let answer = |voter| Some((voter, (env.now, raft.support(voter)?)));
        self.0
            .retain(|_, (at, _)| env.since(*at) < env.election_min);
        self.0.extend(voters(raft).filter_map(answer));
    }

    fn support(&self, raft: &Machine, voter: NodeId) -> Option<bool> {
        let earlier = self.0.get(&voter).map(|(_, answer)| *answer);
        raft.support(voter).or(earlier)
    }
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) next_review: Instant,
    /// On a host of many groups: the essence of the latest status.
    pub(super) condition: Condition,
    view: View,
    /// When each other seed was heard last.
    seeds: BTreeMap<NodeId, Option<Instant>>,
    leader: Option<(NodeId, u64)>,
    /// The voters and the learners.
    members: (Vec<NodeId>, Vec<NodeId>),
    unreachable: BTreeSet<NodeId>,
    pre_votes: PreVotes,
    /// Since when the node has waited, and the reason that was reported.
    waiting: Option<(Instant, Option<Waiting>)>,
}

impl Report {
    pub(super) fn new(other_seeds: impl Iterator<Item = NodeId>) -> Self {
        Report {
            seeds: other_seeds.map(|seed| (seed, None)).collect(),
            ..Self::default()
        }
    }

    pub(super) fn is_stale(&self, raft: Option<&Machine>) -> bool {
        view(raft) != self.view
    }

    pub(super) fn note_peer(&mut self, now: Instant, peer: NodeId) {
        self.seeds.entry(peer).and_modify(|at| *at = Some(now));
    }

    fn note_changes(&mut self, env: &mut Env, status: &Status) {
        let (leader, term) = (status.leader, status.term);
        if mem::replace(&mut self.leader, leader.map(|it| (it, term))) != self.leader {
            env.counters.leader_changes += u64::from(leader.is_some());
            env.report(Event::LeaderChanged { leader, term });
        }
        let joined = |is_voter| {
            let members = status
                .members
                .iter()
                .filter(|it| it.has_joined && it.is_voter == is_voter);
            members.map(|member| member.id).collect::<Vec<_>>()
        };
        let (voters, learners) = (joined(true), joined(false));
        if (&voters, &learners) != (&self.members.0, &self.members.1) {
            self.members = (voters.clone(), learners.clone());
            env.report(Event::MembersChanged { voters, learners });
        }
        let answers = |it: &MemberStatus| Some((it.id, it.silence? < env.election_max.into()));
        (self.unreachable).retain(|id| {
            status
                .members
                .iter()
                .filter_map(answers)
                .any(|it| it.0 == *id)
        });
        for (id, is_heard) in status.members.iter().filter_map(answers) {
            if is_heard && self.unreachable.remove(&id) {
                env.report(Event::MemberReachable(id));
            } else if !is_heard && self.unreachable.insert(id) {
                env.report(Event::MemberUnreachable(id));
            }
        }
        let Some(waiting) = &status.waiting else {
            self.waiting = None;
            return;
        };
        // A reason is reported once it has lasted, and changes of it no more often than that.
        let (since, reported) = self.waiting.get_or_insert((env.now, None));
        if env.since(*since) > env.election_max.saturating_mul(2)
            && reported.as_ref() != Some(waiting)
        {
            (*since, *reported) = (env.now, Some(waiting.clone()));
            env.report(Event::Waiting(waiting.clone()));
        }
    }
}

impl Replica {
    pub(super) fn waiting(&self) -> Option<Waiting> {
        let env = &self.env;
        let Some(raft) = self.raft() else {
            let limit = env.election_min.saturating_mul(4).max(SEED_SILENCE_MIN);
            let is_silent = |at: Option<Instant>| at.is_none_or(|at| env.since(at) > limit);
            let seeds = self.report.seeds.iter().filter(|(_, at)| is_silent(**at));
            let silent = seeds.map(|(seed, _)| *seed).collect();
            return Some(Waiting::Discovery { silent });
        };
        let is_seated = raft.is_seated();
        let has_leader = env.live_leader(raft).is_some();
        // Shorter than the time after which such a leader steps down.
        let limit = env.election_min.saturating_div(4).saturating_mul(3);
        let silent = || {
            let silent = Env::followers(raft).filter(|(_, it)| env.silence(it.contact) > limit);
            let nodes = silent.map(|(node, _)| node);
            nodes.filter(|node| voters(raft).any(|voter| voter == *node))
        };
        let listing = || self.membership.list(raft)?.get(raft.identity().node);
        let is_listed_as_voter = || listing().is_some_and(|it| it.is_voter);
        // The old voters still decide on their own whether the cluster goes on.
        let is_being_promoted =
            |it: Seat| it.identity == raft.identity() && it.standing == Standing::Incoming;
        Some(match raft.role() {
            _ if self.membership.is_removed => Waiting::Removed,
            _ if self.store.is_stalled(env) => Waiting::Storage,
            _ if let Some(why) = self.incoming.refusal(raft) => {
                Waiting::SnapshotRefused(why.into())
            }
            _ if self.applying.is_restoring() || (has_leader && self.incoming.is_active(raft)) => {
                Waiting::CatchingUp
            }
            Role::Follower if !is_seated && has_leader => Waiting::CatchingUp,
            Role::Follower if !has_leader && let Some(refusal) = self.membership.refusal(env) => {
                refusal
            }
            Role::Follower if !is_seated => Waiting::Admission,
            _ if self.membership.is_bootstrapping(raft, &self.admission) => Waiting::Bootstrap,
            Role::PreCandidate | Role::Candidate => {
                let support = |voter| self.report.pre_votes.support(raft, voter);
                let with = |answer| voters(raft).filter(move |it| support(*it) == answer);
                Waiting::Election {
                    granted: with(Some(true)).collect(),
                    refused: with(Some(false)).collect(),
                    silent: with(None).collect(),
                }
            }
            Role::Follower if !has_leader => Waiting::Leader,
            Role::Leader if 2 * silent().count() >= voters(raft).count() => Waiting::Quorum {
                silent: silent().collect(),
            },
            _ if self.applying.is_full() || self.applying.is_late(env) => Waiting::Backlog,
            Role::Leader if self.vitals.is_commit_stalled(env) => Waiting::Backlog,
            // It is in the log's configuration, but the list of members has not been delivered yet.
            Role::Follower
                if !raft.is_voter() && env.format.has_envelopes && listing().is_none() =>
            {
                Waiting::CatchingUp
            }
            Role::Follower if !raft.is_voter() && is_listed_as_voter() => Waiting::Promotion,
            Role::Follower if raft.members().any(is_being_promoted) => Waiting::Promotion,
            Role::Follower if self.reads.is_behind(env) => Waiting::CatchingUp,
            Role::Follower | Role::Leader => return None,
        })
    }

    fn members(&self, raft: &Machine) -> Vec<MemberStatus> {
        let list = self.membership.list(raft);
        let listed = list
            .iter()
            .flat_map(|list| list.iter().map(|(node, _)| node));
        let nodes: BTreeSet<_> = raft
            .members()
            .map(|it| it.identity.node)
            .chain(listed)
            .collect();
        let member = |id: NodeId| {
            let progress = raft
                .progress(id)
                .filter(|_| raft.is_leader() && id != raft.identity().node);
            let seat = raft.members().find(|seat| seat.identity.node == id);
            MemberStatus {
                id,
                address: list.and_then(|it| it.get(id)).map(|it| it.address.clone()),
                incarnation: seat.map(|seat| seat.identity.incarnation),
                has_joined: seat.is_some(),
                is_voter: seat.is_some_and(|seat| seat.standing != Standing::Learner),
                lag: progress.map(|it| raft.last().index.since(it.matched)),
                silence: progress.map(|it| self.env.silence(it.contact).into()),
                is_ready: match id == raft.identity().node {
                    true => Some(self.waiting().is_none()),
                    false => (self.env.peers.latest(id))
                        .map(|_| self.env.summary(id).is_some_and(|it| it.is_ready)),
                },
                snapshot_transfer: self.outgoing.progress(id),
            }
        };
        nodes.into_iter().map(member).collect()
    }

    pub(super) fn publish(&mut self) {
        self.report.pre_votes.note(&self.env, self.machine.raft());
        let mut status = Status::new(self.env.shared.id);
        status.waiting = self.waiting();
        status.applied_index = self.applying.applied.value();
        status.snapshot_index = self.store.snapshot_index().value();
        status.snapshot_bytes = self.store.snapshot.map_or(0, |kept| kept.name.size);
        status.log_bytes = self.store.index.bytes_since(LogIndex::ZERO);
        if let Some(raft) = self.raft() {
            (status.cluster, status.role) = (Some(raft.group()), raft.role());
            (status.term, status.leader) = (raft.term().value().into(), self.env.live_leader(raft));
            status.members = self.members(raft);
            status.health = soundness::health(&self.env, raft, status.waiting.is_none());
            status.last_index = raft.last().index.value();
            status.last_term = raft.last().term.value().into();
            status.commit_index = raft.commit().value();
        }
        status.common_version = self.membership.roster.floor;
        status.state_bytes = self.store.quota.state_bytes();
        status.alarms.clone_from(&self.vitals.alarms);
        status.verification.clone_from(&self.verifier.latest);
        let env = &mut self.env;
        self.report.view = view(self.machine.raft());
        self.report.next_review = env
            .now
            .saturating_add(env.heartbeat.min(REVIEW_INTERVAL_MAX));
        self.report.note_changes(env, &status);
        if env.is_hosted() {
            self.report.condition = Condition::of(&status);
        }
        env.counters.calls_refused = env.shared.refused.load(Ordering::Relaxed);
        status.counters = env.counters;
        let waiting = status.waiting.clone();
        env.shared.publish(status);
        self.applying.local.review(waiting);
    }
}
