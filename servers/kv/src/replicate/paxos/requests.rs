//! What the server wants of a Paxos node: requests, frames, reports, turns, and the end.

use std::rc::Rc;
use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::{GroupId, Identity, LogIndex};

use super::batch::{BATCH_BYTES_MAX, Operations, Unfit};
use super::machine::{self, place};
use super::{Engine, VACANCY_TIME_MAX};
use crate::base::outbox::{Asker, Outbox};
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
use resp::encode::Encoder;

impl Engine {
    /// The client is to try again when a turn says so.
    fn stall(&mut self) -> Taken {
        self.has_stalled = true;
        Taken::NoRoom
    }

    fn asker(outbox: &Rc<Outbox>, held: usize, protocol: Protocol) -> Asker {
        Asker {
            place: outbox.reserve(held),
            outbox: Rc::clone(outbox),
            protocol,
        }
    }
}

impl Replica for Engine {
    fn identity(&self) -> Identity {
        self.own
    }

    fn group(&self) -> GroupId {
        self.group
    }

    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn members(&self) -> Vec<NodeId> {
        self.state.seats.iter().map(|seat| seat.node).collect()
    }

    fn store(&self) -> &Store {
        &self.store
    }

    fn applied(&self) -> LogIndex {
        place(self.applied, 0)
    }

    fn has_caught_up(&self) -> bool {
        // A new leader decides again what was decided before the start. It may not know of all that this node has accepted.
        let is_over = |since: Clock| since.elapsed() > VACANCY_TIME_MAX;
        (self.ready_since).is_some_and(|since| self.applied >= self.found_end || is_over(since))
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
        let refuse = |text: &str| outbox.reply(|out| Encoder::new(out, protocol).error(text));
        self.follow_office();
        if self.is_vacant() {
            return self.stall();
        }
        // A stalled node has stepped down. If no other node has taken over, clients are told why.
        let is_last_resort = self.machine.is_stalled() && self.leader().is_none();
        if let Some(trouble) = self.trouble.refuses(write, &self.storage)
            && (self.office.is_some() || is_last_resort)
        {
            refuse(&format!("MISCONF this node cannot store writes: {trouble}"));
            return Taken::Yes;
        }
        let Some(office) = self.office else {
            outbox.reply(|out| self.redirect(write.first_key(), out, protocol));
            return Taken::Yes;
        };
        let operation = write.operation(reply.time().unwrap_or_else(|| self.time()));
        if let Some(objection) = self.objection(operation.change.version()) {
            refuse(&objection);
            return Taken::Yes;
        }
        match self.gathering.add(&operation) {
            Ok(number) => {
                let asker = Self::asker(outbox, reply.size(), protocol);
                self.pending.push(self.name(office, number), asker, reply);
            }
            Err(Unfit::Now) => return self.stall(),
            Err(Unfit::Ever) => refuse(&format!(
                "ERR the write is too large: it may have at most {BATCH_BYTES_MAX} bytes"
            )),
        }
        Taken::Yes
    }

    fn read(
        &mut self,
        question: Inquiry,
        key: Option<&[u8]>,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        self.follow_office();
        if self.is_vacant() {
            return self.stall();
        }
        if self.office.is_none() {
            outbox.reply(|out| self.redirect(key, out, protocol));
            return Taken::Yes;
        }
        let asker = Self::asker(outbox, question.size(), protocol);
        let position = place(self.machine.window().end, self.gathering.len());
        let told = self.store.clock();
        self.reads
            .park(position, self.term(), told, question, asker);
        Taken::Yes
    }

    fn outlook(&mut self) -> Outlook {
        self.follow_office();
        let end = self.machine.window().end;
        // The slots of an earlier leader have to be applied first.
        let first = self.proposed.front().map_or(end, |(slot, _)| *slot);
        if self.is_vacant() || (self.office.is_some() && first > self.applied) {
            self.stall();
            return Outlook::Soon;
        }
        if self.office.is_none() {
            return Outlook::Elsewhere;
        }
        Outlook::Clear(Horizon {
            office: self.withdrawals,
            applied: self.applied(),
            end: place(end, self.gathering.len()),
        })
    }

    fn show_log(&self, after: LogIndex, show: &mut dyn FnMut(LogIndex, &[u8])) {
        let mut show_slot = |slot, operations: Operations<'_>| {
            let places = (1..).map(|number| place(slot, number));
            let later = places.zip(operations).filter(|(index, _)| *index > after);
            later.for_each(|(index, operation)| show(index, operation));
        };
        for (slot, batch) in &self.proposed {
            if let Some((_, operations)) = batch.read().filter(|_| place(slot.plus(1), 0) > after) {
                show_slot(*slot, operations);
            }
        }
        let end = self.machine.window().end;
        if place(end, self.gathering.len()) > after {
            show_slot(end, self.gathering.operations());
        }
    }

    fn watch(&mut self, key: &[u8], mark: &Mark) {
        self.store.watch(key, mark);
    }

    fn leads(&self) -> bool {
        self.office.is_some()
    }

    fn term_number(&self) -> u64 {
        machine::term(&self.state.seats, &self.machine)
    }

    fn operate(&mut self, command: &Raft<'_>, outbox: &Rc<Outbox>, protocol: Protocol) {
        self.take_command(command, outbox, protocol);
    }

    fn topology(&self) -> Topology {
        self.describe_group()
    }

    fn facts(&self) -> Facts {
        self.describe()
    }

    fn obstacle(&self) -> Option<String> {
        self.find_obstacle()
    }

    fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()> {
        self.hear(from, frame)
    }

    fn unreachable(&mut self, _: NodeId) -> anyhow::Result<()> {
        // What was lost is said again when nothing comes of it.
        Ok(())
    }

    fn report(&mut self, done: Done) -> anyhow::Result<()> {
        self.report_done(done)
    }

    fn deadline(&self) -> Option<Clock> {
        let machine = Some(self.watch.when(self.machine.poll_timeout()));
        let (retry, uncertain) = (self.trouble.retry_at(), self.pending.deadline());
        let all = [machine, retry, uncertain, self.members.deadline()];
        all.into_iter().flatten().min()
    }

    fn pump(&mut self) -> anyhow::Result<bool> {
        self.turn()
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
        let successor = self.successor();
        let successor = successor.filter(|_| self.office.is_some());
        successor.inspect(|to| self.hand_over_to(*to)).is_some()
    }

    fn other_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| *leader != self.own.node)
    }

    fn give_up(&mut self) {
        self.pending.lose(place(paxos_core::multi::Slot::ZERO, 0));
        self.members.give_up();
        self.reads.refuse("TRYAGAIN this node is ending");
    }

    fn into_storage(self: Box<Self>) -> Storage {
        self.storage
    }
}
