//! A Paxos node's status reports.
//!
//! Both engines have the same reports, so these use Raft's terms: *slots* (log
//! positions) count as entries, and the term combines the *epoch* (the number of the membership)
//! with the current ballot's round. The `Replica` methods in `requests` call this module.
//!
//! The *machine* is `paxos-core`'s state machine, and the *map* is the replicated key-value state.

use std::time::Duration;

use paxos_core::multi::Role;
use quorum::NodeId;
use raft_core::{CatchingUp, LogIndex, MemberProgress};

use super::Engine;
use super::state::{MemberInfo, Standing};
use crate::base::protocol::Protocol;
use crate::io::slots::Topology;
use crate::replicate::engine::readiness::Conditions;
use crate::replicate::info::{PeerFacts, RaftFacts};
use crate::replicate::replica::Replica as _;

impl Engine {
    /// The group as clients see it. Members whose address is not in the map yet are left out.
    pub(super) fn describe_group(&self) -> Topology {
        let members = self.state.members.iter();
        let nodes = members.filter_map(|member| self.common.node(member.node));
        Topology {
            group: self.group.value(),
            own_id: self.common.settings.id,
            leader: self.leader().map(NodeId::value),
            last_leader: self
                .machine
                .leader()
                .and_then(|leader| self.state.members.node_at(leader))
                .map(NodeId::value),
            term: self.term_number(),
            nodes: nodes.collect(),
        }
    }

    /// This node's replication state.
    pub(super) fn describe_node(&self) -> RaftFacts {
        let decided = self.machine.chosen().number();
        RaftFacts {
            protocol: Protocol::Paxos,
            group: self.group.value(),
            role: match self.machine.role() {
                Role::Follower => "follower",
                Role::Candidate => "candidate",
                Role::Leader => "leader",
            },
            term: self.term_number(),
            leader: self.leader().map(NodeId::value),
            commit: decided,
            applied: self.applied.number(),
            last: self.machine.window().end.number(),
            // While a disk write is in flight, the slots decided since it began are not stored.
            durable: self
                .common
                .storing
                .map_or(decided, |_| self.decided_before_write),
            members: self.state.members.len(),
            is_voter: self.is_voter(),
            window_used: self.window_used,
            window_len: self.common.log.window_bytes(),
            peers: self.peers(),
            ..self.common.raft_facts()
        }
    }

    /// The state of each other member. Only a leader includes their replication progress.
    fn peers(&self) -> Vec<PeerFacts> {
        let others = self.state.members.iter();
        let others = others.filter(|member| member.node != self.own.node);
        let peer = |member: &MemberInfo| PeerFacts {
            is_voter: member.standing == Standing::Voter,
            progress: self
                .leadership
                .and_then(|_| self.member_progress(member.node)),
            ..self.common.peer_facts(member.node)
        };
        others.map(peer).collect()
    }

    /// Translates a member's latest reported progress into Raft's form, or returns `None` if it has
    /// reported none. Fields without a counterpart in Paxos get placeholder values.
    fn member_progress(&self, node: NodeId) -> Option<MemberProgress> {
        let peer = self.peer_progress.get(&node)?;
        let rank = self.state.members.rank_of(node)?;
        let index = LogIndex::new(peer.decided);
        let is_behind_journal =
            self.machine.lagging().contains(rank) && !self.common.log.reaches(peer.decided);
        let needs_snapshot = is_behind_journal || peer.epoch < self.state.members.epoch();
        let snapshot = self.common.log.latest().last.index;
        Some(MemberProgress {
            matched: index,
            next: index.next(),
            room: 0,
            catching_up: if needs_snapshot {
                CatchingUp::Snapshot {
                    index: snapshot,
                    stored: 0,
                }
            } else {
                CatchingUp::Replicating
            },
            contact: self.now(),
        })
    }

    /// Returns the reason why this node is not ready for clients, or `None` if it is ready.
    pub(super) fn find_obstacle(&self) -> Option<String> {
        let leader = self.leader();
        let link = leader.and_then(|leader| self.common.links.find(leader));
        self.common.readiness.obstacle(Conditions {
            own: self.own.node,
            is_member: self.state.members.find(self.own.node).is_some(),
            leader,
            silence: link
                .and_then(|link| link.contact())
                .or(Some(Duration::ZERO)),
            trouble: self.common.storage_trouble(),
            applied: self.applied(),
        })
    }
}
