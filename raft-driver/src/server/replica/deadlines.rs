//! All open calls, wherever they wait, so that each ends at its deadline or when the node stops.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use clocks::{Duration, Instant};

use super::Replica;
use crate::server::call::Reply;
use crate::server::{Error, Position, Waiting};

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
    pub(super) fn expire(&mut self, now: Instant, error_of: impl Fn(&Reply) -> Error) -> u64 {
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
            reply.give_up(error_of(reply));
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

fn address(reply: &Reply) -> *const () {
    Arc::as_ptr(reply).cast()
}

impl Replica {
    /// The errors of the calls that wait for something else than this node, by their addresses.
    fn own_errors(&self) -> BTreeMap<*const (), Error> {
        let Some(raft) = self.raft() else {
            return BTreeMap::new();
        };
        let (cluster, applied_index) = (raft.group(), self.applying.applied.value());
        let reads = self.applying.local.awaited().map(|(index, reply)| {
            let position = Position { cluster, index };
            (
                address(reply),
                Error::NotReached {
                    position,
                    applied_index,
                },
            )
        });
        let lagging = |reply| (address(reply), Error::Unavailable(Waiting::CatchingUp));
        reads
            .chain(self.membership.postponed().map(lagging))
            .collect()
    }

    pub(super) fn expire(&mut self) {
        let (waiting, own_errors) = match self.waiting() {
            Some(waiting) => (waiting, BTreeMap::new()),
            None => (Waiting::Backlog, self.own_errors()),
        };
        let expired = self.deadlines.expire(self.env.real(), |reply| {
            let own = own_errors.get(&address(reply)).cloned();
            own.unwrap_or_else(|| Error::Unavailable(waiting.clone()))
        });
        if expired > 0 {
            self.env.counters.calls_timed_out += expired;
            self.proposals.purge();
            self.store.quota.purge();
            self.reads.purge();
            self.applying.purge();
        }
    }
}
