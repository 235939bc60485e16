//! A Paxos node's status report, in Raft's terms: slots count as entries, and the term combines the
//! epoch and the current ballot's round.

use std::rc::Rc;
use std::time::Duration;

use quorum::NodeId;
use raft_core::{CatchingUp, Identity, Incarnation, LogIndex, MemberProgress};

use super::Engine;
use super::machine::{place, term};
use super::members::Wish;
use super::state::{Seat, Standing};
use crate::base::outbox::{Asker, Outbox};
use crate::base::protocol::Protocol;
use crate::io::slots::{Node, Topology};
use crate::replicate::engine::readiness::Place;
use crate::replicate::engine::status::tell_status;
use crate::replicate::info::{PeerFacts, RaftFacts};
use crate::replicate::replica::Replica as _;
use crate::state::command::Raft;
use resp::Protocol as Spelling;
use resp::encode::Encoder;

impl Engine {
    pub(super) fn describe_group(&self) -> Topology {
        let nodes = self.state.seats.iter().filter_map(|seat| {
            let id = seat.node.value();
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
                .and_then(|leader| self.state.seats.node(leader))
                .map(NodeId::value),
            term: term(&self.state.seats, &self.machine),
            nodes: nodes.collect(),
        }
    }

    pub(super) fn part(&self) -> RaftFacts {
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
            term: term(&self.state.seats, &self.machine),
            leader: self.leader().map(NodeId::value),
            commit: decided,
            applied: self.applied.number(),
            last: self.machine.window().end.number(),
            durable: self
                .common
                .storing
                .map_or(decided, |_| self.decided_before_write),
            members: self.state.seats.len(),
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

    fn peers(&self) -> Vec<PeerFacts> {
        let others = self.state.seats.iter();
        let others = others.filter(|seat| seat.node != self.own.node);
        let peer = |seat: &Seat| PeerFacts {
            is_voter: seat.standing == Standing::Voter,
            progress: self.leadership.and_then(|_| self.progress(seat.node)),
            ..self.common.peer_facts(seat.node)
        };
        others.map(peer).collect()
    }

    /// How far another member is, by its own word.
    fn progress(&self, node: NodeId) -> Option<MemberProgress> {
        let there = self.heard.get(&node)?;
        let member = self.state.seats.member(node)?;
        let index = raft_core::LogIndex::new(there.decided);
        let is_lagging =
            self.machine.lagging().contains(member) && !self.common.log.reaches(there.decided);
        let snapshot = self.common.log.latest().last.index;
        Some(MemberProgress {
            matched: index,
            next: index.next(),
            room: 0,
            catching_up: match is_lagging || there.epoch < self.state.seats.epoch() {
                true => CatchingUp::Snapshot {
                    index: snapshot,
                    stored: 0,
                },
                false => CatchingUp::Replicating,
            },
            contact: self.now(),
        })
    }

    pub(super) fn find_obstacle(&self) -> Option<String> {
        let leader = self.leader();
        let link = leader.and_then(|leader| self.common.links.find(leader));
        self.common.readiness.obstacle(Place {
            own: self.own.node,
            is_member: self.state.seats.find(self.own.node).is_some(),
            leader,
            silence: link
                .and_then(|link| link.contact())
                .or(Some(Duration::ZERO)),
            trouble: self.common.storage_trouble(),
            applied: place(self.applied, 0),
        })
    }

    pub(super) fn take_command(
        &mut self,
        command: &Raft<'_>,
        outbox: &Rc<Outbox>,
        protocol: Spelling,
    ) {
        let refuse = |text: &str| outbox.reply(|out| Encoder::new(out, protocol).error(text));
        let wish = match *command {
            Raft::Info => {
                let text = self.part().text();
                return outbox.reply(|out| Encoder::new(out, protocol).text(&text));
            }
            Raft::Status => {
                let members = self.state.seats.iter().map(|seat| {
                    let life = Incarnation::new(seat.incarnation);
                    let standing = match seat.standing {
                        Standing::Voter => "Voter",
                        Standing::Newcomer | Standing::Learner => "Learner",
                    };
                    (Identity::new(seat.node, life), standing.to_owned())
                });
                return outbox.reply(|out| {
                    let mut encoder = Encoder::new(out, protocol);
                    tell_status(&self.part(), members, &self.common, &mut encoder);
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
                let seat = Seat {
                    node: NodeId::new(id),
                    incarnation,
                    standing: Standing::Newcomer,
                };
                Wish::Add(seat, peer.into(), client.into())
            }
            Raft::Remove { id } => Wish::Remove(NodeId::new(id)),
            Raft::Demote { id } => Wish::Demote(NodeId::new(id)),
            Raft::Promote { id } => Wish::Promote(NodeId::new(id)),
            Raft::Transfer { to } => match to.map(NodeId::new).or_else(|| self.successor()) {
                Some(to) => Wish::Lead(to),
                None => return refuse("ERR no other member that could lead is connected"),
            },
        };
        // After a change of members another one may wait until it is known who leads.
        let is_patient = self.is_vacant() && !matches!(wish, Wish::Lead(_));
        if self.leadership.is_none() && !is_patient {
            return outbox.reply(|out| self.redirect(None, out, protocol));
        }
        if let Some(text) = self.objection_to(&wish) {
            return refuse(&text);
        }
        if let Wish::Lead(to) = wish {
            let seat = self.state.seats.find(to);
            if seat.is_none_or(|seat| seat.standing != Standing::Voter) {
                return refuse(&format!("ERR node {to} has no vote"));
            }
            if to == self.own.node {
                return refuse(&format!("ERR node {to} leads already"));
            }
            self.hand_over_to(to);
        }
        let asker = Asker::reserve(outbox, 0, protocol);
        self.members.wish(wish, asker);
    }
}
