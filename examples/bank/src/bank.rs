//! A bank: a participant in two-phase commit, which also executes and compensates saga steps.

use std::collections::{BTreeMap, VecDeque};

use anyhow::Context;
use coordination_core::commit::{
    Decision, Message, Participant, Parties, Promise, Transaction, Vote,
};
use coordination_core::saga::{Outcome, Task};
use coordination_core::{Instant, Member, MemberSet};

use crate::book::{Book, Stage, is_saga};
use crate::packet::{COORDINATOR, Packet, Peer, RETRY_TIMEOUT, Role, TRANSACTIONS, Work, write};

/// One of the two banks.
#[derive(Debug)]
pub struct Bank {
    book: Book,
    participant: Participant<TRANSACTIONS>,
    parties: Parties,
    /// Of transactions that were joined and not promised yet.
    work: BTreeMap<Transaction, Work>,
    outbox: VecDeque<(Peer, Packet)>,
}

impl Bank {
    /// Restores a bank from its stored books, or creates a new one. After [`RETRY_TIMEOUT`] it asks
    /// again about an in-doubt transaction.
    ///
    /// # Errors
    /// The books are malformed, or hold more prepared transactions than a bank can have.
    pub fn restore(now: Instant, other: Member, stored: &[u8]) -> anyhow::Result<Self> {
        let book: Book = match stored {
            [] => Book::default(),
            stored => postcard::from_bytes(stored).context("these are no books")?,
        };
        let parties = Parties {
            coordinators: MemberSet::single(COORDINATOR),
            participants: MemberSet::single(other),
        };
        let mut participant = Participant::new(RETRY_TIMEOUT);
        for (number, entry) in &book.entries {
            let transaction = Transaction(*number);
            let promise = match entry.stage {
                _ if is_saga(*number) => continue,
                Stage::Reserved => Promise::Prepared(transaction, parties),
                // The other bank may ask for the outcome.
                Stage::Done => Promise::Decided(transaction, Decision::Commit),
                Stage::Undone => Promise::Decided(transaction, Decision::Abort),
            };
            participant.recover(now, promise)?;
        }
        Ok(Self {
            book,
            participant,
            parties,
            work: BTreeMap::new(),
            outbox: VecDeque::new(),
        })
    }

    /// The question for a vote brings the work along, which is done once.
    fn join(&mut self, now: Instant, transaction: Transaction, work: Work) {
        if self.book.entries.contains_key(&transaction.0) {
            return;
        }
        let until = now.saturating_add(RETRY_TIMEOUT);
        if self
            .participant
            .join(transaction, self.parties, until)
            .is_err()
        {
            // It has joined before. Or there is no room: then the vote is no.
            return;
        }
        let vote = match self.book.can(&work) {
            true => Vote::Yes,
            false => Vote::No,
        };
        self.work.insert(transaction, work);
        // It has just joined, so the vote counts.
        let _ = self.participant.vote(transaction, vote);
    }

    /// Does or takes back a step of a saga, once.
    fn serve(&mut self, now: Instant, task: Task, work: Work) -> Outcome {
        let number = u64::from(work.order);
        let stage = self.book.entries.get(&number).map(|entry| entry.stage);
        match (task, stage) {
            (Task::Act(_), Some(Stage::Done)) => Outcome::Done,
            (Task::Act(_), Some(_)) => Outcome::NoEffect,
            (Task::Act(_), None) => {
                let (stage, outcome) = match self.book.can(&work) {
                    true => (Stage::Done, Outcome::Done),
                    // The mark keeps a late copy of the request from being served when there is money again.
                    false => (Stage::Undone, Outcome::NoEffect),
                };
                self.book.enter(now, number, work, stage);
                outcome
            }
            (Task::Compensate(_), stage) => {
                match stage {
                    // The step may still come. The mark refuses it.
                    None => self.book.enter(now, number, work, Stage::Undone),
                    Some(_) => self.book.settle(now, number, Stage::Undone),
                }
                Outcome::Done
            }
        }
    }

    /// Notes promises in the books, and collects messages. They leave after the books are stored, so to the participant that is so already.
    fn work(&mut self, now: Instant) {
        loop {
            while let Some(promise) = self.participant.poll_persist() {
                match promise {
                    Promise::Prepared(transaction, _) => {
                        if let Some(work) = self.work.remove(&transaction) {
                            self.book.enter(now, transaction.0, work, Stage::Reserved);
                        }
                    }
                    Promise::Decided(transaction, decision) => {
                        if let Some(work) = self.work.remove(&transaction) {
                            // The other bank may hear of this abort, so a repeated `Prepare` must
                            // not be joined when there is money again.
                            self.book.enter(now, transaction.0, work, Stage::Undone);
                        }
                        let stage = match decision {
                            Decision::Commit => Stage::Done,
                            Decision::Abort => Stage::Undone,
                        };
                        self.book.settle(now, transaction.0, stage);
                    }
                }
                self.participant.handle_persisted(now, promise);
            }
            let Some(it) = self.participant.poll_transmit() else {
                return;
            };
            let packet = Packet::Commit(it.transaction, it.message, None);
            self.outbox.push_back((Peer::Member(it.to), packet));
        }
    }
}

impl Role for Bank {
    fn handle_packet(&mut self, now: Instant, from: Peer, packet: Packet) {
        let Peer::Member(member) = from else {
            return;
        };
        match packet {
            Packet::Commit(transaction, message, work) => {
                if let (Message::Prepare, Some(work)) = (message, work) {
                    self.join(now, transaction, work);
                }
                let handled = self
                    .participant
                    .handle_message(member, transaction, message);
                if let Err(error) = handled {
                    // The audit will find what is wrong.
                    eprintln!("transaction {}: {error}", transaction.0);
                }
            }
            Packet::Do(task, work) => {
                let outcome = self.serve(now, task, work);
                let answer = Packet::Did(task, work.order, outcome);
                self.outbox.push_back((from, answer));
            }
            Packet::Order(_) | Packet::Answer { .. } | Packet::Did(..) => {}
        }
        self.work(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.participant.handle_timeout(now);
        self.work(now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.participant.poll_timeout()
    }

    fn state(&self) -> Vec<u8> {
        write(&self.book)
    }

    fn poll_send(&mut self) -> Option<(Peer, Packet)> {
        self.outbox.pop_front()
    }
}
