//! Linearizable reads, which wait for confirmation that this node is still the leader.
//!
//! A deposed leader does not know it at once, and would return stale values. The first of these
//! three confirmations releases a read:
//!
//! - [`Raft::read`](raft_core::Raft::read): a quorum acknowledges a heartbeat round that began
//!   after the read arrived. One ticket covers all reads of an engine turn, and nothing is written.
//! - The same call under a lease, if the operator has bounded clock drift. It succeeds immediately.
//! - An entry commits that this leader proposed after the read arrived. Under heavy writes this
//!   comes sooner.
//!
//! A read sees exactly what was in the log when it arrived, and is answered before any later entry
//! is applied. So on one connection a `GET` after a `SET` sees it, and one before it does not.
//! Expiry is also evaluated as of the read's arrival: by the time of the reply, a key could appear
//! expired although an earlier write, still in flight, keeps it alive.

use std::collections::VecDeque;

use clocks::Instant;
use raft_core::{EntryId, LogIndex, ReadOutcome, ReadTicket, Term};

use crate::base::outbox::{Asker, Cause};
use crate::base::timestamp::{Now, Timestamp};
use crate::state::answer::Inquiry;
use crate::state::store::Store;

/// The reads in the order in which they came, all in one term. `T` is what the protocol gives for a question.
#[derive(Debug)]
pub(crate) struct Reads<T = ReadTicket> {
    waiting: VecDeque<Waiting>,
    term: Term,
    /// How many were answered or sent away; those that wait are numbered from here on.
    gone: u64,
    /// All before this number have been asked about.
    asked: u64,
    questions: VecDeque<Question<T>>,
    /// All before this number may be answered, under a lease only until that ends.
    proven: u64,
    lease_end: Option<Instant>,
    /// The time of those that came in this turn behind the same entry.
    time: Option<(LogIndex, Now)>,
}

#[derive(Debug)]
struct Waiting {
    /// The last entry of the log when it came.
    position: LogIndex,
    /// And the time.
    now: Now,
    question: Inquiry,
    asker: Asker,
}

/// A ticket for all reads before a number.
#[derive(Debug)]
struct Question<T> {
    ticket: T,
    end: u64,
}

impl<T> Default for Reads<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            term: Term::default(),
            gone: 0,
            asked: 0,
            questions: VecDeque::new(),
            proven: 0,
            lease_end: None,
            time: None,
        }
    }
}

/// What a question came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// Nobody had taken over when it was asked.
    Given,
    /// The same, for answers given before this time.
    Until(Instant),
    /// Nobody can say.
    None,
}

impl Reads {
    /// A ticket of the Raft node has come to its end.
    pub(crate) fn hear(&mut self, outcome: &ReadOutcome) {
        let proof = match *outcome {
            ReadOutcome::Ready { valid_until, .. } => {
                valid_until.map_or(Proof::Given, Proof::Until)
            }
            ReadOutcome::Failed { .. } => Proof::None,
        };
        self.conclude(&outcome.ticket(), proof);
    }
}

impl<T: PartialEq> Reads<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The term in which they came.
    pub(crate) fn term(&self) -> Term {
        self.term
    }

    /// Keeps a read that came when the log ended at `position`, and `told` was the latest time in what is applied.
    pub(crate) fn park(
        &mut self,
        position: LogIndex,
        term: Term,
        told: Timestamp,
        question: Inquiry,
        asker: Asker,
    ) {
        if term != self.term {
            // No proof of this term says anything of them.
            self.refuse("TRYAGAIN this node lost the leadership meanwhile");
        }
        self.term = term;
        let known = self.time.filter(|(at, _)| *at == position);
        let (_, now) = *self
            .time
            .insert(known.unwrap_or_else(|| (position, Now::read(told))));
        self.waiting.push_back(Waiting {
            position,
            now,
            question,
            asker,
        });
    }

    /// Whether some of them need a ticket.
    pub(crate) fn want_ticket(&self) -> bool {
        self.asked < self.end()
    }

    fn end(&self) -> u64 {
        self.gone + self.waiting.len() as u64
    }

    /// A ticket that was drawn just now stands for all of them.
    pub(crate) fn ask(&mut self, ticket: T) {
        self.asked = self.end();
        self.time = None;
        let end = self.asked;
        self.questions.push_back(Question { ticket, end });
    }

    /// Nobody else has led since they came, which is known without a ticket.
    pub(crate) fn prove(&mut self) {
        (self.asked, self.proven) = (self.end(), self.end());
        self.lease_end = None;
    }

    /// A ticket has come to its end.
    pub(crate) fn conclude(&mut self, ticket: &T, proof: Proof) {
        let is_it = |question: &Question<T>| question.ticket == *ticket;
        let Some(place) = self.questions.iter().position(is_it) else {
            return;
        };
        let Some(Question { end, .. }) = self.questions.remove(place) else {
            return;
        };
        match proof {
            Proof::Given if end >= self.proven => (self.proven, self.lease_end) = (end, None),
            Proof::Until(time) if end >= self.proven => {
                (self.proven, self.lease_end) = (end, Some(time));
            }
            // A later one has proved more.
            Proof::Given | Proof::Until(_) => {}
            // Another contact may succeed; whether this node still leads is decided elsewhere.
            Proof::None => self.asked = self.proven.max(self.gone),
        }
    }

    /// The entry `next` is about to be applied: if it is this leader's it proves the reads before it.
    pub(crate) fn answer_before(&mut self, next: EntryId, store: &Store) {
        if next.term != self.term || self.waiting.is_empty() {
            return;
        }
        while let Some(read) = self.take_if(|read, _| read.position < next.index) {
            read.answer(store);
        }
    }

    /// Answers the confirmed reads whose entries are applied. `now` must be later than the last
    /// apply; the map then holds the state of that time until the next entry is applied.
    pub(crate) fn answer_proven(&mut self, applied: LogIndex, now: Instant, store: &Store) {
        self.time = None;
        if self.waiting.is_empty() || self.proven <= self.gone {
            return;
        }
        if self.lease_end.is_some_and(|end| now >= end) {
            // Too late for those that are left.
            (self.proven, self.asked, self.lease_end) = (self.gone, self.gone, None);
            return;
        }
        let proven = self.proven;
        while let Some(read) =
            self.take_if(|read, number| number < proven && read.position <= applied)
        {
            read.answer(store);
        }
    }

    fn take_if(&mut self, may: impl Fn(&Waiting, u64) -> bool) -> Option<Waiting> {
        let gone = self.gone;
        let read = self.waiting.pop_front_if(|read| may(read, gone))?;
        self.gone += 1;
        self.asked = self.asked.max(self.gone);
        Some(read)
    }

    /// Sends all of them away.
    pub(crate) fn refuse(&mut self, text: &str) {
        while let Some(Waiting { asker, .. }) = self.take_if(|_, _| true) {
            asker.refuse(text);
        }
        self.questions.clear();
    }
}

impl Waiting {
    fn answer(self, store: &Store) {
        if let Some(foreseen) = self.question.outdated(store) {
            return self.asker.try_again(foreseen.job.as_ref());
        }
        self.asker.answer(Cause::Read, |encoder| {
            self.question.answer(store, self.now, encoder);
        });
    }
}

#[cfg(test)]
mod tests;
