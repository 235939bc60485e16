//! Implements `Replica`, the server's interface to a consensus protocol, for the Raft engine.
//!
//! The methods are documented on the trait, in [`replica`](crate::replicate::replica). Most only
//! forward to the Raft node, or to the engine's other modules.
//!
//! Where a method seems to call itself, it calls the inherent method of the same name, which takes
//! precedence.

use std::rc::Rc;
use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::{EntryKind, GroupId, Identity, LogIndex};

use super::Engine;
use super::readiness::Readiness;
use crate::base::outbox::Outbox;
use crate::io::script::Horizon;
use crate::io::slots::Topology;
use crate::io::storage::{Done, Storage};
use crate::replicate::common::Common;
use crate::replicate::info::RaftFacts;
use crate::replicate::replica::{Outlook, Replica, Taken};
use crate::state::answer::{PendingRead, Reply};
use crate::state::command::{Raft, Write};
use resp::Protocol;

impl Replica for Engine {
    fn common(&self) -> &Common {
        &self.common
    }

    fn common_mut(&mut self) -> &mut Common {
        &mut self.common
    }

    fn identity(&self) -> Identity {
        self.raft.identity()
    }

    fn group(&self) -> GroupId {
        self.raft.group()
    }

    fn members(&self) -> Vec<NodeId> {
        let members = self.raft.members();
        members.map(|member| member.identity.node).collect()
    }

    fn applied(&self) -> LogIndex {
        self.applied
    }

    fn has_caught_up(&self) -> bool {
        self.common.readiness == Readiness::CaughtUp
    }

    fn write(
        &mut self,
        write: &Write<'_>,
        reply: Reply,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        self.write(write, reply, outbox, protocol)
    }

    fn read(
        &mut self,
        pending_read: PendingRead,
        key: Option<&[u8]>,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        self.read(pending_read, key, outbox, protocol)
    }

    fn outlook(&mut self) -> Outlook {
        // A script needs a leader whose log and applied state can be read now.
        if self.is_unsettled() {
            return Outlook::Soon;
        }
        if !self.raft.is_leader() {
            return Outlook::NotLeader;
        }
        Outlook::Clear(Horizon {
            leadership: self.term_number(),
            applied: self.applied(),
            end: self.raft.last().index,
        })
    }

    fn show_log(&self, after: LogIndex, show: &mut dyn FnMut(LogIndex, &[u8])) {
        let mut index = after.next();
        while let Some(entry) = self.raft.entry(index) {
            if entry.kind == EntryKind::Command {
                show(index, entry.payload);
            }
            index = index.next();
        }
    }

    fn leads(&self) -> bool {
        self.raft.is_leader()
    }

    fn is_taking_over(&self) -> bool {
        self.raft.is_leader() && self.applied_term != self.raft.term()
    }

    fn term_number(&self) -> u64 {
        u64::from(self.raft.term().value())
    }

    fn operate(&mut self, command: &Raft<'_>, outbox: &Rc<Outbox>, protocol: Protocol) {
        self.operate(command, outbox, protocol);
    }

    fn topology(&self) -> Topology {
        self.topology()
    }

    fn raft_facts(&self) -> RaftFacts {
        self.raft_facts()
    }

    fn obstacle(&self) -> Option<String> {
        self.obstacle()
    }

    fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()> {
        self.receive(from, frame)
    }

    fn receive_part(&mut self, from: NodeId) {
        self.handle_partial_frame(from);
    }

    fn unreachable(&mut self, peer: NodeId) -> anyhow::Result<()> {
        let now = self.now();
        Ok(self.raft.handle_unreachable(now, peer)?)
    }

    fn peer_down(&mut self, peer: NodeId) {
        let now = self.now();
        self.raft.handle_peer_down(now, peer);
    }

    fn report(&mut self, done: Done) -> anyhow::Result<()> {
        self.report(done)
    }

    fn deadline(&self) -> Option<Clock> {
        self.deadline()
    }

    fn pump(&mut self) -> anyhow::Result<bool> {
        self.pump()
    }

    fn hand_over(&mut self) -> bool {
        self.hand_over()
    }

    fn other_leader(&self) -> Option<NodeId> {
        self.raft.leader().filter(|_| !self.raft.is_leader())
    }

    fn give_up(&mut self) {
        self.give_up();
    }

    fn into_storage(self: Box<Self>) -> Storage {
        self.common.storage
    }
}
