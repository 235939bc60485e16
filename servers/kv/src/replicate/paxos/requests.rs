//! Implements `Replica` for the Paxos engine: the server's calls with client requests, peer frames
//! and storage completions, and those for turns and shutdown. The trait documents each method.
//!
//! A write is only added to the next *batch*, the writes that will share one *slot* (log position).
//! A read is only queued. The next *turn* (`pump`) proposes the batch and confirms the reads. The
//! trait counts single writes, so `write_index` maps a slot and a number in its batch to an index.
//!
//! The *machine* is `paxos-core`'s state machine, whose `window().end` is the slot of the next
//! batch. A client's replies go to its *outbox*. Requests are *deferred* while the members or the
//! leader change, and while a write that spans several entries (`common.long`) is in progress.

use std::rc::Rc;
use std::time::Instant as Clock;

use quorum::NodeId;
use raft_core::{GroupId, Identity, LogIndex};

use super::admin::identity;
use super::batch::{AddError, BATCH_BYTES_MAX, Operations};
use super::machine::{self, write_index};
use super::state::Standing;
use super::{Engine, VACANCY_TIME_MAX};
use crate::base::outbox::{Outbox, ReplyHandle};
use crate::io::script::Horizon;
use crate::io::slots::Topology;
use crate::io::storage::{Done, Storage};
use crate::replicate::common::Common;
use crate::replicate::info::RaftFacts;
use crate::replicate::orders::{NO_SUCCESSOR, Order};
use crate::replicate::replica::{Outlook, Replica, Taken, refuse};
use crate::state::answer::{PendingRead, Reply};
use crate::state::command::Write;
use resp::Protocol;

impl Engine {
    /// Defers a request. Its client retries after a turn has reported that there is room.
    fn defer(&mut self) -> Taken {
        self.has_deferred = true;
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
        self.state
            .members
            .iter()
            .map(|member| member.node)
            .collect()
    }

    fn standings(&self) -> Vec<(Identity, String)> {
        let name = |standing| match standing {
            Standing::Voter => "Voter",
            Standing::Newcomer | Standing::Learner => "Learner",
        };
        let members = self.state.members.iter();
        members
            .map(|member| (identity(member), name(member.standing).to_owned()))
            .collect()
    }

    fn applied(&self) -> LogIndex {
        write_index(self.applied, 0)
    }

    fn has_caught_up(&self) -> bool {
        // A new leader decides again the slots from before the start, so wait for the whole
        // restored log. But the leader may not know of all that this node has accepted, so the wait
        // is limited.
        let has_timed_out = |since: Clock| since.elapsed() > VACANCY_TIME_MAX;
        self.ready_since
            .is_some_and(|since| self.applied >= self.restored_end || has_timed_out(since))
    }

    fn write(
        &mut self,
        write: &Write<'_>,
        reply: Reply,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        let refuse = |text: &str| refuse(outbox, protocol, text);
        self.update_leadership();
        if self.is_in_transition() || self.common.long.is_busy() {
            return self.defer();
        }

        // A node with a stalled disk has stepped down. If no other node has taken over, clients are
        // told why.
        let is_stalled_without_leader = self.machine.is_stalled() && self.leader().is_none();
        if let Some(trouble) = self.common.trouble.refuses(write, &self.common.storage)
            && (self.leadership.is_some() || is_stalled_without_leader)
        {
            return refuse(&format!("MISCONF this node cannot store writes: {trouble}"));
        }

        let Some(leadership) = self.leadership else {
            return self.redirect(write.first_key(), outbox, protocol);
        };

        // A transaction or a script has fixed its timestamp already. Other writes get the current
        // time.
        let operation = write.operation(reply.time().unwrap_or_else(|| self.time()));
        if let Some(objection) = self.objection(operation.change.version()) {
            return refuse(&objection);
        }

        match self.next_batch.add(&operation) {
            Ok(number) => {
                let reply_to = ReplyHandle::reserve(outbox, reply.size(), protocol);
                self.common
                    .pending
                    .push(self.write_id(leadership, number), reply_to, reply);
                Taken::Yes
            }
            Err(AddError::BatchFull) => self.defer(),
            Err(AddError::TooLarge) => refuse(&format!(
                "ERR the write is too large: it may have at most {BATCH_BYTES_MAX} bytes"
            )),
        }
    }

    fn read(
        &mut self,
        question: PendingRead,
        key: Option<&[u8]>,
        outbox: &Rc<Outbox>,
        protocol: Protocol,
    ) -> Taken {
        self.update_leadership();
        if self.is_in_transition() || self.common.long.is_busy() {
            return self.defer();
        }
        if self.leadership.is_none() {
            return self.redirect(key, outbox, protocol);
        }

        // The read must see every write that was accepted before it, even those not proposed yet.
        let reply_to = ReplyHandle::reserve(outbox, question.size(), protocol);
        let position = write_index(self.machine.window().end, self.next_batch.len());
        let latest_stamp = self.common.store.clock();
        self.reads
            .park(position, self.term(), latest_stamp, question, reply_to);
        Taken::Yes
    }

    fn outlook(&mut self) -> Outlook {
        self.update_leadership();
        let end = self.machine.window().end;
        // The slots of an earlier leader have to be applied first.
        if self.is_in_transition() || self.common.long.is_busy() || self.is_taking_over() {
            self.defer();
            return Outlook::Soon;
        }
        if self.leadership.is_none() {
            return Outlook::NotLeader;
        }
        Outlook::Clear(Horizon {
            // The count changes whenever writes in flight are withdrawn, which invalidates the
            // scripts' view of the log.
            leadership: self.withdrawals,
            applied: self.applied(),
            end: write_index(end, self.next_batch.len()),
        })
    }

    fn show_log(&self, after: LogIndex, show: &mut dyn FnMut(LogIndex, &[u8])) {
        let mut show_slot = |slot, operations: Operations<'_>| {
            let indexes = (1..).map(|number| write_index(slot, number));
            let later = indexes.zip(operations).filter(|(index, _)| *index > after);
            later.for_each(|(index, operation)| show(index, operation));
        };

        // First the batches that are proposed but not applied.
        for (slot, batch) in &self.proposed {
            if let Some((_, operations)) = batch
                .read()
                .filter(|_| write_index(slot.plus(1), 0) > after)
            {
                show_slot(*slot, operations);
            }
        }

        // Then the batch that is being built.
        let end = self.machine.window().end;
        if write_index(end, self.next_batch.len()) > after {
            show_slot(end, self.next_batch.operations());
        }
    }

    fn leads(&self) -> bool {
        self.leadership.is_some()
    }

    fn is_taking_over(&self) -> bool {
        // The unapplied slots before this leader's first own proposal were inherited from an
        // earlier leader.
        let first_own = self
            .proposed
            .front()
            .map_or(self.machine.window().end, |(slot, _)| *slot);
        self.leadership.is_some() && first_own > self.applied
    }

    fn term_number(&self) -> u64 {
        machine::term(&self.state.members, &self.machine)
    }

    fn take_order(&mut self, mut order: Order, reply_to: ReplyHandle) {
        match &mut order {
            Order::Change(request) => {
                // Each membership change is followed by an election. A further change may wait for
                // its result.
                if self.leadership.is_none() && !self.is_in_transition() {
                    return reply_to.refuse(&self.redirection(None));
                }
                if let Some(text) = self.objection_to(request) {
                    return reply_to.refuse(&text);
                }
            }
            Order::Transfer(target) => {
                *target = target.or_else(|| self.best_successor());
                let Some(to) = *target else {
                    return reply_to.refuse(NO_SUCCESSOR);
                };
                if self.leadership.is_none() {
                    return reply_to.refuse(&self.redirection(None));
                }
                if !self.state.members.is_voter(to) {
                    return reply_to.refuse(&format!("ERR node {to} has no vote"));
                }
                if to == self.own.node {
                    return reply_to.refuse(&format!("ERR node {to} leads already"));
                }
                self.hand_over_to(to);
            }
        }

        self.orders.push(order, reply_to);
    }

    fn topology(&self) -> Topology {
        self.describe_group()
    }

    fn raft_facts(&self) -> RaftFacts {
        self.describe_node()
    }

    fn obstacle(&self) -> Option<String> {
        self.find_obstacle()
    }

    fn receive(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<()> {
        self.receive_message(from, frame)
    }

    fn receive_part(&mut self, from: NodeId) {
        self.transfer.receive_part(from, Clock::now());
    }

    fn unreachable(&mut self, _: NodeId) -> anyhow::Result<()> {
        // Lost messages are sent again when they get no answer.
        Ok(())
    }

    fn peer_down(&mut self, peer: NodeId) {
        self.handle_peer_down(peer);
    }

    fn report(&mut self, done: Done) -> anyhow::Result<()> {
        self.handle_storage_report(done)
    }

    fn deadline(&self) -> Option<Clock> {
        let timeout = self.machine.poll_timeout().max(self.timeouts_from());
        let machine = Some(self.common.watch.when(timeout));
        let deadlines = [machine, self.common.deadline(), self.orders.deadline()];
        deadlines.into_iter().flatten().min()
    }

    fn pump(&mut self) -> anyhow::Result<bool> {
        self.turn()
    }

    fn hand_over(&mut self) -> bool {
        let successor = self.best_successor();
        let successor = successor.filter(|_| self.leadership.is_some());
        successor.inspect(|to| self.hand_over_to(*to)).is_some()
    }

    fn other_leader(&self) -> Option<NodeId> {
        self.leader().filter(|leader| *leader != self.own.node)
    }

    fn give_up(&mut self) {
        self.common.pending.give_up_from(LogIndex::ZERO);
        self.orders.give_up();
        self.reads.refuse("TRYAGAIN this node is ending");
    }

    fn into_storage(self: Box<Self>) -> Storage {
        self.common.storage
    }
}
