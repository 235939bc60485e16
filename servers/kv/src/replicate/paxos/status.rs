//! A Paxos node's status reports, and the `RAFT.*` commands of operators.
//!
//! Both engines have the same commands and reports, so these use Raft's terms: *slots* (log
//! positions) count as entries, and the term combines the *epoch* (the number of the membership)
//! with the current ballot's round. The `Replica` methods in `requests` call this module. It
//! answers queries at once, and queues changes of members or leader, which `changes` completes.
//!
//! The *machine* is `paxos-core`'s state machine, and the *map* is the replicated key-value state.

use std::rc::Rc;
use std::time::Duration;

use quorum::NodeId;
use raft_core::{CatchingUp, Identity, Incarnation, LogIndex, MemberProgress};

use super::Engine;
use super::admin::Request;
use super::machine::{term, write_index};
use super::state::{MemberInfo, Standing};
use crate::base::outbox::{Outbox, ReplyHandle};
use crate::base::protocol::Protocol;
use crate::io::slots::{Node, Topology};
use crate::replicate::engine::readiness::Conditions;
use crate::replicate::engine::status::encode_status;
use crate::replicate::info::{PeerFacts, RaftFacts};
use crate::replicate::replica::Replica as _;
use crate::state::command::Raft;
use resp::Protocol as RespProtocol;
use resp::encode::Encoder;

impl Engine {
    /// The group as clients see it. Members whose address is not in the map yet are left out.
    pub(super) fn describe_group(&self) -> Topology {
        let nodes = self.state.members.iter().filter_map(|member| {
            let id = member.node.value();
            let (host, port) = self.common.store.address(id)?.client_host_and_port();
            Some(Node {
                id,
                host: host.to_owned(),
                port,
                health: self.common.health.of(id),
            })
        });
        Topology {
            group: self.group.value(),
            own_id: self.common.settings.id,
            leader: self.leader().map(NodeId::value),
            last_leader: self
                .machine
                .leader()
                .and_then(|leader| self.state.members.node_at(leader))
                .map(NodeId::value),
            term: term(&self.state.members, &self.machine),
            nodes: nodes.collect(),
        }
    }

    /// This node's replication state.
    pub(super) fn describe_node(&self) -> RaftFacts {
        let snapshot = self.common.log.latest();
        let decided = self.machine.chosen().number();
        RaftFacts {
            protocol: Protocol::Paxos,
            group: self.group.value(),
            id: self.common.settings.id,
            role: match self.machine.role() {
                paxos_core::multi::Role::Follower => "follower",
                paxos_core::multi::Role::Candidate => "candidate",
                paxos_core::multi::Role::Leader => "leader",
            },
            term: term(&self.state.members, &self.machine),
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
            snapshot: snapshot.last.index.value(),
            snapshot_len: snapshot.size,
            version: self.common.links.version(),
            health: self.common.health.of(self.common.settings.id),
            peers: self.peers(),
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
        let index = raft_core::LogIndex::new(peer.decided);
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
            applied: write_index(self.applied, 0),
        })
    }

    /// Answers an operator's query at once, or starts a change whose reply comes later.
    pub(super) fn take_command(
        &mut self,
        command: &Raft<'_>,
        outbox: &Rc<Outbox>,
        protocol: RespProtocol,
    ) {
        let refuse = |text: &str| outbox.reply(|out| Encoder::new(out, protocol).error(text));
        let request = match *command {
            Raft::Info => {
                let text = self.describe_node().text();
                return outbox.reply(|out| Encoder::new(out, protocol).text(&text));
            }
            Raft::Status => {
                let members = self.state.members.iter().map(|member| {
                    let incarnation = Incarnation::new(member.incarnation);
                    let standing = match member.standing {
                        Standing::Voter => "Voter",
                        Standing::Newcomer | Standing::Learner => "Learner",
                    };
                    (Identity::new(member.node, incarnation), standing.to_owned())
                });
                return outbox.reply(|out| {
                    let mut encoder = Encoder::new(out, protocol);
                    encode_status(&self.describe_node(), members, &self.common, &mut encoder);
                });
            }
            Raft::Backup(question) => {
                let applied = LogIndex::new(self.applied.number());
                return outbox.reply(|out| {
                    self.common.back_up(
                        question,
                        self.group,
                        applied,
                        &mut Encoder::new(out, protocol),
                    )
                });
            }
            Raft::Add {
                id,
                incarnation,
                peer,
                client,
            } => {
                let Ok(incarnation) = u32::try_from(incarnation) else {
                    return refuse("ERR an incarnation has 32 bits");
                };
                let member = MemberInfo {
                    node: NodeId::new(id),
                    incarnation,
                    standing: Standing::Newcomer,
                };
                Request::Add(member, peer.into(), client.into())
            }
            Raft::Remove { id } => Request::Remove(NodeId::new(id)),
            Raft::Demote { id } => Request::Demote(NodeId::new(id)),
            Raft::Promote { id } => Request::Promote(NodeId::new(id)),
            Raft::Transfer { to } => match to.map(NodeId::new).or_else(|| self.best_successor()) {
                Some(to) => Request::Lead(to),
                None => return refuse("ERR no other member that could lead is connected"),
            },
        };

        // Each membership change is followed by an election. A further change may wait for its
        // result.
        let may_wait = self.is_in_transition() && !matches!(request, Request::Lead(_));
        if self.leadership.is_none() && !may_wait {
            return outbox.reply(|out| self.redirect(None, out, protocol));
        }
        if let Some(text) = self.objection_to(&request) {
            return refuse(&text);
        }

        if let Request::Lead(to) = request {
            if !self.state.members.is_voter(to) {
                return refuse(&format!("ERR node {to} has no vote"));
            }
            if to == self.own.node {
                return refuse(&format!("ERR node {to} leads already"));
            }
            self.hand_over_to(to);
        }

        // The operator is answered once the change has succeeded or failed.
        let reply_to = ReplyHandle::reserve(outbox, 0, protocol);
        self.admin.push(request, reply_to);
    }
}
