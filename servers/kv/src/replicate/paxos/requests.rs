//! The server's calls into a Paxos node: requests, frames, storage completions, turns and shutdown.

use std::rc::Rc;
use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::{GroupId, Identity, LogIndex};

use super::batch::{BATCH_BYTES_MAX, Operations, Unfit};
use super::machine::{self, place};
use super::{Engine, VACANCY_TIME_MAX};
use crate::base::outbox::{Asker, Outbox};
use crate::io::script::Horizon;
use crate::io::slots::Topology;
use crate::io::storage::{Done, Storage};
use crate::replicate::common::Common;
use crate::replicate::info::RaftFacts;
use crate::replicate::replica::{Outlook, Replica, Taken};
use crate::state::answer::{Inquiry, Reply};
use crate::state::command::{Raft, Write};
use resp::Protocol;
use resp::encode::Encoder;

impl Engine {
    /// The client is to try again when a turn says so.
    fn stall(&mut self) -> Taken {
        self.has_stalled = true;
        Taken::NoRoom
    }
}

impl Replica for Engine {
    fn common(&self) -> &Common {
        &self.common
    }

    fn common_mut(&mut self) -> &mut Common {
        &mut self.common
    }

    fn identity(&self) -> Identity {
        self.own
    }

    fn group(&self) -> GroupId {
        self.group
    }

    fn members(&self) -> Vec<NodeId> {
        self.state.seats.iter().map(|seat| seat.node).collect()
    }

    fn applied(&self) -> LogIndex {
        place(self.applied, 0)
    }

    fn has_caught_up(&self) -> bool {
        // A new leader decides again what was decided before the start. It may not know of all that this node has accepted.
        let is_over = |since: Clock| since.elapsed() > VACANCY_TIME_MAX;
        (self.ready_since).is_some_and(|since| self.applied >= self.found_end || is_over(since))
    }

    fn write(
        &mut self,
        write: &Write<'_>,
        reply: Reply,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        let refuse = |text: &str| outbox.reply(|out| Encoder::new(out, protocol).error(text));
        self.follow_leadership();
        if self.is_vacant() || self.common.long.is_busy() {
            return self.stall();
        }
        // A stalled node has stepped down. If no other node has taken over, clients are told why.
        let is_last_resort = self.machine.is_stalled() && self.leader().is_none();
        if let Some(trouble) = self.common.trouble.refuses(write, &self.common.storage)
            && (self.leadership.is_some() || is_last_resort)
        {
            refuse(&format!("MISCONF this node cannot store writes: {trouble}"));
            return Taken::Yes;
        }
        let Some(leadership) = self.leadership else {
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
                let asker = Asker::reserve(outbox, reply.size(), protocol);
                self.common
                    .pending
                    .push(self.name(leadership, number), asker, reply);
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
        self.follow_leadership();
        if self.is_vacant() || self.common.long.is_busy() {
            return self.stall();
        }
        if self.leadership.is_none() {
            outbox.reply(|out| self.redirect(key, out, protocol));
            return Taken::Yes;
        }
        let asker = Asker::reserve(outbox, question.size(), protocol);
        let position = place(self.machine.window().end, self.gathering.len());
        let told = self.common.store.clock();
        self.reads
            .park(position, self.term(), told, question, asker);
        Taken::Yes
    }

    fn outlook(&mut self) -> Outlook {
        self.follow_leadership();
        let end = self.machine.window().end;
        // The slots of an earlier leader have to be applied first.
        if self.is_vacant() || self.common.long.is_busy() || self.is_taking_over() {
            self.stall();
            return Outlook::Soon;
        }
        if self.leadership.is_none() {
            return Outlook::Elsewhere;
        }
        Outlook::Clear(Horizon {
            leadership: self.withdrawals,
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

    fn leads(&self) -> bool {
        self.leadership.is_some()
    }

    fn is_taking_over(&self) -> bool {
        let first = self
            .proposed
            .front()
            .map_or(self.machine.window().end, |(slot, _)| *slot);
        self.leadership.is_some() && first > self.applied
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

    fn raft_facts(&self) -> RaftFacts {
        self.part()
    }

    fn obstacle(&self) -> Option<String> {
        self.find_obstacle()
    }

    fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()> {
        self.hear(from, frame)
    }

    fn receive_part(&mut self, from: NodeId) {
        self.transfer.hear_part(from, Clock::now());
    }

    fn unreachable(&mut self, _: NodeId) -> anyhow::Result<()> {
        // What was lost is said again when nothing comes of it.
        Ok(())
    }

    fn peer_down(&mut self, peer: NodeId) {
        self.handle_peer_down(peer);
    }

    fn report(&mut self, done: Done) -> anyhow::Result<()> {
        self.report_done(done)
    }

    fn deadline(&self) -> Option<Clock> {
        let timeout = self.machine.poll_timeout().max(self.timeouts_from());
        let machine = Some(self.common.watch.when(timeout));
        let all = [machine, self.common.deadline(), self.members.deadline()];
        all.into_iter().flatten().min()
    }

    fn pump(&mut self) -> anyhow::Result<bool> {
        self.turn()
    }

    fn hand_over(&mut self) -> bool {
        let successor = self.successor();
        let successor = successor.filter(|_| self.leadership.is_some());
        successor.inspect(|to| self.hand_over_to(*to)).is_some()
    }

    fn other_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| *leader != self.own.node)
    }

    fn give_up(&mut self) {
        self.common
            .pending
            .lose(place(paxos_core::multi::Slot::ZERO, 0));
        self.members.give_up();
        self.reads.refuse("TRYAGAIN this node is ending");
    }

    fn into_storage(self: Box<Self>) -> Storage {
        self.common.storage
    }
}
