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
//! A read sees exactly the entries that were in the log when it arrived, and is answered before any
//! later one is applied. So on one connection a `GET` sees an earlier `SET`, and not a later one.
//! Expiry is also evaluated as of the read's arrival: by the time of the reply, a key could appear
//! expired although an earlier write, still in flight, keeps it alive.
//!
//! Both engines use `Reads`. They `park` each read, ask the protocol for a *ticket* (one ReadIndex
//! request), and report its outcome. In the code, a read is *proven* once leadership is confirmed
//! for it. The *map* is the replicated key-value state.

use std::collections::VecDeque;

use clocks::Instant;
use raft_core::{EntryId, LogIndex, ReadOutcome, ReadTicket, Term};

use crate::base::outbox::{Cause, ReplyHandle};
use crate::base::timestamp::Now;
use crate::state::answer::PendingRead;
use crate::state::store::Store;

/// The waiting reads, which all arrived in one term. `T` is the protocol's ticket for a
/// confirmation of leadership.
///
/// Reads are numbered in order of arrival, and answered in that order. So a few counters describe
/// the state of all of them.
#[derive(Debug)]
pub(crate) struct Reads<T = ReadTicket> {
    waiting: VecDeque<Waiting>,
    term: Term,
    /// The number of reads that were answered or refused, and so the number of the first waiting
    /// one.
    finished: u64,
    /// Reads with lower numbers need no new ticket.
    ticketed: u64,
    /// The tickets whose outcome is not known yet.
    tickets: VecDeque<PendingTicket<T>>,
    /// Leadership is confirmed for reads with lower numbers.
    proven: u64,
    /// When that confirmation expires, if it rests on a lease.
    lease_end: Option<Instant>,
    /// A clock reading that is shared by the reads that arrive in one turn at the same log
    /// position.
    shared_time: Option<(LogIndex, Now)>,
}

/// A read and its client.
#[derive(Debug)]
struct Waiting {
    /// The last index of the log when the read arrived.
    position: LogIndex,
    /// The time of its arrival, which decides which keys have expired.
    now: Now,
    pending_read: PendingRead,
    reply_to: ReplyHandle,
}

/// A ticket that covers the reads with numbers below `end`.
#[derive(Debug)]
struct PendingTicket<T> {
    ticket: T,
    end: u64,
}

impl<T> Default for Reads<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            term: Term::default(),
            finished: 0,
            ticketed: 0,
            tickets: VecDeque::new(),
            proven: 0,
            lease_end: None,
            shared_time: None,
        }
    }
}

/// The outcome of a ticket.
#[derive(Debug)]
pub(crate) enum Proof {
    /// This node was still the leader when the ticket was taken. If that rests on a lease, the
    /// reads may be answered only before the given time.
    Given(Option<Instant>),
    /// Leadership could not be confirmed.
    None,
}

impl Reads {
    /// Handles the outcome of a ticket of the Raft node.
    pub(crate) fn handle_outcome(&mut self, outcome: &ReadOutcome) {
        let proof = match *outcome {
            ReadOutcome::Ready { valid_until, .. } => Proof::Given(valid_until),
            ReadOutcome::Failed { .. } => Proof::None,
        };
        self.conclude(&outcome.ticket(), proof);
    }
}

impl<T: PartialEq> Reads<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The term in which the waiting reads arrived.
    pub(crate) fn term(&self) -> Term {
        self.term
    }

    /// Queues a read that arrived in `term`, when the log ended at `position`. `time` reads the
    /// group's time.
    pub(crate) fn park(
        &mut self,
        position: LogIndex,
        term: Term,
        time: impl FnOnce() -> Now,
        pending_read: PendingRead,
        reply_to: ReplyHandle,
    ) {
        if term != self.term {
            // A confirmation in the new term proves nothing for the reads of an earlier one.
            self.refuse("TRYAGAIN this node lost the leadership meanwhile");
        }
        self.term = term;

        // Read the clock only once for reads that arrive together.
        let now = match self.shared_time {
            Some((at, now)) if at == position => now,
            _ => time(),
        };
        self.shared_time = Some((position, now));
        self.waiting.push_back(Waiting {
            position,
            now,
            pending_read,
            reply_to,
        });
    }

    /// Makes the next read take the time again.
    pub(crate) fn end_turn(&mut self) {
        self.shared_time = None;
    }

    /// Whether any waiting read is not covered by a ticket.
    pub(crate) fn want_ticket(&self) -> bool {
        self.ticketed < self.end()
    }

    /// The number that the next read will get.
    fn end(&self) -> u64 {
        self.finished + self.waiting.len() as u64
    }

    /// Covers all waiting reads with a ticket, which must have been taken after the last of them
    /// arrived.
    pub(crate) fn attach_ticket(&mut self, ticket: T) {
        self.ticketed = self.end();
        self.shared_time = None;
        let end = self.ticketed;
        self.tickets.push_back(PendingTicket { ticket, end });
    }

    /// Confirms all waiting reads, and needs no ticket for that. The caller knows that no other
    /// node has led since they arrived.
    pub(crate) fn prove(&mut self) {
        self.ticketed = self.end();
        self.proven = self.end();
        self.lease_end = None;
    }

    /// Handles the outcome of a ticket. A ticket whose reads were all refused is ignored.
    pub(crate) fn conclude(&mut self, ticket: &T, proof: Proof) {
        let is_match = |pending: &PendingTicket<T>| pending.ticket == *ticket;
        let Some(index) = self.tickets.iter().position(is_match) else {
            return;
        };
        let Some(PendingTicket { end, .. }) = self.tickets.remove(index) else {
            return;
        };

        match proof {
            Proof::Given(lease_end) if end >= self.proven => {
                self.proven = end;
                self.lease_end = lease_end;
            }
            // A later ticket has already confirmed these reads.
            Proof::Given(_) => {}
            // The unconfirmed reads need a new ticket, which may succeed. If this node has lost the
            // leadership, the engine refuses them.
            Proof::None => self.ticketed = self.proven.max(self.finished),
        }
    }

    /// Answers the reads that arrived before the committed entry `next`, if this leader proposed
    /// it: its commit confirms the leadership for them. Call this before applying `next`, which
    /// they must not see.
    pub(crate) fn answer_before(&mut self, next: EntryId, store: &Store) {
        if next.term != self.term || self.waiting.is_empty() {
            return;
        }
        while let Some(read) = self.take_if(|read, _| read.position < next.index) {
            read.answer(store);
        }
    }

    /// Answers the confirmed reads whose entries are applied. `now` is checked against the lease.
    /// It must be read after the last entry was applied, so that the map holds the state of that
    /// time.
    pub(crate) fn answer_proven(&mut self, applied: LogIndex, now: Instant, store: &Store) {
        self.shared_time = None;
        if self.waiting.is_empty() || self.proven <= self.finished {
            return;
        }

        if self.lease_end.is_some_and(|end| now >= end) {
            // The lease has expired, so the remaining reads need a new ticket.
            self.proven = self.finished;
            self.ticketed = self.finished;
            self.lease_end = None;
            return;
        }

        let proven = self.proven;
        while let Some(read) =
            self.take_if(|read, number| number < proven && read.position <= applied)
        {
            read.answer(store);
        }
    }

    /// Removes the oldest read if `is_due` accepts it and its number.
    fn take_if(&mut self, is_due: impl Fn(&Waiting, u64) -> bool) -> Option<Waiting> {
        let finished = self.finished;
        let read = self.waiting.pop_front_if(|read| is_due(read, finished))?;
        self.finished += 1;
        self.ticketed = self.ticketed.max(self.finished);
        Some(read)
    }

    /// Answers all waiting reads with this error.
    pub(crate) fn refuse(&mut self, text: &str) {
        while let Some(Waiting { reply_to, .. }) = self.take_if(|_, _| true) {
            reply_to.refuse(text);
        }
        self.tickets.clear();
        self.shared_time = None;
    }
}

impl Waiting {
    fn answer(self, store: &Store) {
        // The read is a read-only script whose reply was computed in advance, and one of its keys
        // has changed since.
        if let Some(precomputed) = self.pending_read.outdated(store) {
            return self.reply_to.try_again(precomputed.job.as_ref());
        }
        self.reply_to.answer(Cause::Read, |encoder| {
            self.pending_read.answer(store, self.now, encoder);
        });
    }
}

#[cfg(test)]
mod tests;
