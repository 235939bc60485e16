//! All open calls, wherever they wait, so that each ends at its deadline or when the node stops.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use clocks::{Duration, Instant};

use super::Replica;
use crate::server::call::Reply;
use crate::server::{Error, Waiting};

pub(super) struct Deadlines {
    /// In the order of their arrival, which is about that in which they end.
    calls: VecDeque<(Instant, Reply)>,
    /// At this length, completed calls are swept out.
    len_max: usize,
    /// No call expires before this.
    pub(super) next: Instant,
}

impl Deadlines {
    pub(super) const fn new() -> Self {
        Deadlines {
            calls: VecDeque::new(),
            len_max: 0,
            next: Instant::MAX,
        }
    }

    pub(super) fn push(&mut self, deadline: Instant, replies: &[Reply]) {
        if self.calls.len() >= self.len_max {
            self.calls.retain(|(_, reply)| !reply.is_done());
            self.len_max = 2 * self.calls.len() + 64;
        }
        (self.calls).extend(replies.iter().map(|reply| (deadline, Arc::clone(reply))));
        self.next = self.next.min(deadline);
    }

    /// Frees the calls at the front that have ended.
    pub(super) fn free_ended(&mut self) {
        let ended = self.calls.iter().take_while(|(_, it)| it.is_done()).count();
        if ended > 0 {
            self.calls.drain(..ended);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    /// Frees the memory of an idle group.
    pub(super) fn trim(&mut self) {
        if self.calls.is_empty() {
            *self = Self::new();
        }
    }

    /// This call has no deadline any more.
    pub(super) fn lift(&mut self, reply: &Reply) {
        let found = self
            .calls
            .iter_mut()
            .rfind(|(_, it)| Arc::ptr_eq(it, reply));
        found.into_iter().for_each(|call| call.0 = Instant::MAX);
    }

    /// Gives up the calls that are due, and counts them.
    pub(super) fn expire(&mut self, now: Instant, error: &Error) -> u64 {
        let (mut expired, mut next) = (0, Instant::MAX);
        self.calls.retain(|(deadline, reply)| {
            if reply.is_done() {
                return false;
            }
            if *deadline > now {
                next = next.min(*deadline);
                return true;
            }
            expired += 1;
            reply.give_up(error.clone());
            false
        });
        // The search must not take most of the time while many calls expire one after the other.
        let pause = Duration::from_micros(1000 + self.calls.len() as u64);
        self.next = next.max(now.saturating_add(pause));
        expired
    }

    pub(super) fn halt(&mut self, error: &Error) {
        for (_, reply) in self.calls.drain(..) {
            // A callback that panics must not keep the others from being called.
            let _ = catch_unwind(AssertUnwindSafe(|| reply.give_up(error.clone())));
        }
    }
}

impl Replica {
    pub(super) fn expire(&mut self) {
        let waiting = self.waiting().unwrap_or(Waiting::Backlog);
        let expired = self
            .deadlines
            .expire(self.env.real(), &Error::Unavailable(waiting));
        if expired > 0 {
            self.env.counters.calls_timed_out += expired;
            self.proposals.purge();
            self.reads.purge();
            self.applying.purge();
        }
    }
}
