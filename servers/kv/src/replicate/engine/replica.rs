//! The Raft engine as the server uses it.

use std::rc::Rc;
use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::{EntryKind, GroupId, Identity, LogIndex};

use super::Engine;
use super::readiness::Readiness;
use crate::base::outbox::Outbox;
use crate::io::pubsub::Hub;
use crate::io::script::Horizon;
use crate::io::settings::Settings;
use crate::io::slots::Topology;
use crate::io::storage::{Done, Storage};
use crate::io::transport::Links;
use crate::replicate::info::Facts;
use crate::replicate::metrics::Metrics;
use crate::replicate::replica::{Outlook, Replica, Taken};
use crate::state::answer::{Inquiry, Reply};
use crate::state::command::{Raft, Write};
use crate::state::store::{Mark, Store};
use resp::Protocol;

impl Replica for Engine {
    fn identity(&self) -> Identity {
        self.raft.identity()
    }

    fn group(&self) -> GroupId {
        self.raft.group()
    }

    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn members(&self) -> Vec<NodeId> {
        let members = self.raft.members();
        members.map(|seat| seat.identity.node).collect()
    }

    fn store(&self) -> &Store {
        &self.store
    }

    fn applied(&self) -> LogIndex {
        self.raft.delivered()
    }

    fn has_caught_up(&self) -> bool {
        self.readiness == Readiness::CaughtUp
    }

    fn hub(&self) -> &Rc<Hub> {
        &self.pending.hub
    }

    fn links(&mut self) -> &mut Links {
        &mut self.links
    }

    fn metrics(&self) -> &Rc<Metrics> {
        &self.metrics
    }

    fn clients(&self) -> usize {
        self.clients
    }

    fn count_clients(&mut self, clients: usize) {
        self.clients = clients;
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
        question: Inquiry,
        key: Option<&[u8]>,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        self.read(question, key, outbox, protocol)
    }

    fn outlook(&mut self) -> Outlook {
        if self.office.is_vacant(&self.raft) {
            return Outlook::Soon;
        }
        if !self.raft.is_leader() {
            return Outlook::Elsewhere;
        }
        Outlook::Clear(Horizon {
            office: self.term_number(),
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

    fn watch(&mut self, key: &[u8], mark: &Mark) {
        self.store.watch(key, mark);
    }

    fn leads(&self) -> bool {
        self.raft.is_leader()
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

    fn facts(&self) -> Facts {
        self.facts()
    }

    fn obstacle(&self) -> Option<String> {
        self.obstacle()
    }

    fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()> {
        self.receive(from, frame)
    }

    fn unreachable(&mut self, peer: NodeId) -> anyhow::Result<()> {
        let now = self.now();
        Ok(self.raft.handle_unreachable(now, peer)?)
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

    fn is_behind(&self) -> bool {
        self.is_behind
    }

    fn take_members_changed(&mut self) -> bool {
        core::mem::take(&mut self.have_members_changed)
    }

    fn is_removed(&self) -> bool {
        self.is_removed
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
        self.storage
    }
}
