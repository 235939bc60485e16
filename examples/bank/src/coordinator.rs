//! The coordinator of transfers: it decides transactions and drives sagas.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anyhow::Context;
use coordination_core::commit::{
    self, Decision, Message, Presumption, Record, Transaction, Transmit,
};
use coordination_core::saga::{Outcome, Saga, State, Task};
use coordination_core::{Instant, Member, MemberSet};
use serde::{Deserialize, Serialize};

use crate::packet::{Order, Packet, Peer, RETRY_TIMEOUT, Role, TRANSACTIONS, Way, write};

/// A bank that does not answer is asked so often. Then the transfer is undone.
const TRIES: u8 = 3;

/// Taking money and giving it.
const STEPS: u16 = 2;

/// All that must not be forgotten.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Journal {
    /// How often the process has started. Numbers of transactions begin with it, so none is used twice.
    starts: u32,
    /// Committed, and not confirmed by both banks yet.
    commits: BTreeSet<u64>,
    /// The sagas in progress.
    sagas: BTreeMap<u32, (Order, State)>,
    /// What came of each order. A repeated one is answered as before.
    outcomes: BTreeMap<u32, bool>,
}

/// A saga, and what it waits for: the task, when it is asked for again, and how often it was.
#[derive(Debug)]
struct Running {
    order: Order,
    saga: Saga,
    asked: Option<(Task, Instant, u8)>,
}

/// Carries out the orders of all clients.
#[derive(Debug)]
pub struct Coordinator {
    journal: Journal,
    commit: commit::Coordinator<TRANSACTIONS>,
    transactions: BTreeMap<Transaction, Order>,
    begun: u32,
    sagas: BTreeMap<u32, Running>,
    /// Those that wait for an answer.
    clients: BTreeMap<u32, Peer>,
    outbox: VecDeque<(Peer, Packet)>,
}

/// The process of a bank.
fn member(bank: usize) -> Option<Member> {
    Member::new(bank + 1)
}

fn banks() -> MemberSet {
    (0..2).filter_map(member).collect()
}

impl Coordinator {
    /// Restores a coordinator from its journal, or creates a new one. After [`RETRY_TIMEOUT`] it
    /// repeats a request to a bank.
    ///
    /// # Errors
    /// The journal is malformed, or exceeds the coordinator's capacity.
    pub fn restore(now: Instant, stored: &[u8]) -> anyhow::Result<Self> {
        let mut journal: Journal = match stored {
            [] => Journal::default(),
            stored => postcard::from_bytes(stored).context("this is no journal")?,
        };
        journal.starts += 1;
        let mut commit = commit::Coordinator::new(Presumption::Abort, RETRY_TIMEOUT);
        for number in &journal.commits {
            let record = Record::Decided(Transaction(*number), banks(), Decision::Commit);
            commit.recover(now, record)?;
        }
        let sagas = journal.sagas.iter().map(|(id, (order, state))| {
            let running = Running {
                order: *order,
                saga: Saga::restore(STEPS, *state),
                asked: None,
            };
            (*id, running)
        });
        let mut coordinator = Self {
            sagas: sagas.collect(),
            journal,
            commit,
            transactions: BTreeMap::new(),
            begun: 0,
            clients: BTreeMap::new(),
            outbox: VecDeque::new(),
        };
        coordinator.work(now);
        Ok(coordinator)
    }

    fn begin(&mut self, now: Instant, order: Order) {
        let is_running = self.sagas.contains_key(&order.id)
            || self.transactions.values().any(|it| it.id == order.id);
        if is_running || self.journal.outcomes.contains_key(&order.id) {
            return;
        }
        match order.way {
            Way::Commit => {
                self.begun += 1;
                let number = u64::from(self.journal.starts) << 32 | u64::from(self.begun);
                let until = now.saturating_add(RETRY_TIMEOUT.saturating_mul(TRIES.into()));
                let begun = self.commit.begin(now, Transaction(number), banks(), until);
                // Without room nothing happens, and the client asks again.
                if begun.is_ok() {
                    self.transactions.insert(Transaction(number), order);
                }
            }
            Way::Saga => {
                let running = Running {
                    order,
                    saga: Saga::new(STEPS),
                    asked: None,
                };
                self.sagas.insert(order.id, running);
            }
        }
    }

    /// Notes everything in the journal, and collects packets. They leave after the journal is stored, so to the machines that is so already.
    fn work(&mut self, now: Instant) {
        self.decide(now);
        self.conduct(now);
        self.clients.retain(|&order, client| {
            let Some(&is_done) = self.journal.outcomes.get(&order) else {
                return true;
            };
            self.outbox
                .push_back((*client, Packet::Answer { order, is_done }));
            false
        });
    }

    fn decide(&mut self, now: Instant) {
        loop {
            while let Some(record) = self.commit.poll_persist() {
                match record {
                    Record::Decided(transaction, ..) => {
                        self.journal.commits.insert(transaction.0);
                    }
                    Record::Over(transaction) => {
                        self.journal.commits.remove(&transaction.0);
                    }
                    // What was only begun is aborted after a crash.
                    Record::Began(..) => {}
                }
                self.commit.handle_persisted(now, record);
            }
            self.transactions.retain(|transaction, order| {
                let decision = self.commit.decision(*transaction);
                if let Some(decision) = decision {
                    self.journal
                        .outcomes
                        .insert(order.id, decision == Decision::Commit);
                }
                decision.is_none()
            });
            let Some(it) = self.commit.poll_transmit() else {
                return;
            };
            self.send(it);
        }
    }

    fn send(&mut self, it: Transmit) {
        let order = self.transactions.get(&it.transaction);
        let work = match it.message {
            Message::Prepare => order.map(|order| order.work(it.to.index() - 1)),
            _ => None,
        };
        let packet = Packet::Commit(it.transaction, it.message, work);
        self.outbox.push_back((Peer::Member(it.to), packet));
    }

    fn conduct(&mut self, now: Instant) {
        let again = now.saturating_add(RETRY_TIMEOUT);
        let (journal, outbox) = (&mut self.journal, &mut self.outbox);
        self.sagas.retain(|id, running| {
            while let Some(state) = running.saga.poll_persist() {
                journal.sagas.insert(*id, (running.order, state));
                running.saga.handle_persisted(state);
            }
            if let Some(task) = running.saga.poll_task() {
                running.asked = Some((task, again, 1));
                outbox.extend(ask(&running.order, task));
            }
            let is_done = match running.saga.state() {
                Some(State::Done) => true,
                Some(State::Undone) => false,
                _ => return true,
            };
            journal.sagas.remove(id);
            journal.outcomes.insert(*id, is_done);
            false
        });
    }
}

/// The first step is the payer's, the second one the other bank's.
fn ask(order: &Order, task: Task) -> Option<(Peer, Packet)> {
    let bank = match task {
        Task::Act(0) | Task::Compensate(0) => order.payer,
        Task::Act(_) | Task::Compensate(_) => 1 - order.payer,
    };
    let packet = Packet::Do(task, order.work(bank));
    Some((Peer::Member(member(bank)?), packet))
}

impl Role for Coordinator {
    fn handle_packet(&mut self, now: Instant, from: Peer, packet: Packet) {
        match (from, packet) {
            (_, Packet::Order(order)) if order.payer < 2 => {
                self.clients.insert(order.id, from);
                self.begin(now, order);
            }
            (Peer::Member(member), Packet::Commit(transaction, message, _)) => {
                self.commit
                    .handle_message(now, member, transaction, message);
            }
            (Peer::Member(_), Packet::Did(task, order, outcome)) => {
                if let Some(running) = self.sagas.get_mut(&order) {
                    running.saga.handle_outcome(task, outcome);
                    running.asked = running.asked.filter(|(asked, ..)| *asked != task);
                }
            }
            _ => {}
        }
        self.work(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.commit.handle_timeout(now);
        let again = now.saturating_add(RETRY_TIMEOUT);
        for running in self.sagas.values_mut() {
            let Some((task, _, times)) = running.asked.filter(|(_, at, _)| now >= *at) else {
                continue;
            };
            if times >= TRIES && matches!(task, Task::Act(_)) {
                running.asked = None;
                running.saga.handle_outcome(task, Outcome::Unknown);
            } else {
                running.asked = Some((task, again, times.saturating_add(1)));
                self.outbox.extend(ask(&running.order, task));
            }
        }
        self.work(now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let asked = self.sagas.values().filter_map(|running| running.asked);
        let sagas = asked.map(|(_, at, _)| at);
        sagas.chain(self.commit.poll_timeout()).min()
    }

    fn state(&self) -> Vec<u8> {
        write(&self.journal)
    }

    fn poll_send(&mut self) -> Option<(Peer, Packet)> {
        self.outbox.pop_front()
    }
}
