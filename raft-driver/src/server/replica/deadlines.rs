//! Tracks all open calls, wherever they wait, so that each ends at its deadline or when the node
//! stops.
//!
//! The replica registers each call here when it arrives. Deadlines are in real time, even on a host
//! that slows the replica's clock. A call that ends normally is not removed at once. Its item stays
//! until a later sweep finds it done.

use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use clocks::{Duration, Instant};

use super::Replica;
use crate::server::call::Reply;
use crate::server::{Error, Position, Waiting};

/// The open calls of one replica.
pub(super) struct Deadlines {
    /// Each call with its deadline, in order of arrival. That is roughly the order in which they
    /// end.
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

    /// Adds calls that share one deadline.
    pub(super) fn push(&mut self, deadline: Instant, replies: &[Reply]) {
        // Sweeping only when the length has doubled keeps the amortised cost of a call constant.
        if self.calls.len() >= self.len_max {
            self.calls.retain(|(_, reply)| !reply.is_done());
            self.len_max = 2 * self.calls.len() + 64;
        }
        self.calls
            .extend(replies.iter().map(|reply| (deadline, Arc::clone(reply))));
        self.next = self.next.min(deadline);
    }

    /// Frees the calls at the front that have ended.
    pub(super) fn free_ended(&mut self) {
        while self.calls.front().is_some_and(|(_, reply)| reply.is_done()) {
            self.calls.pop_front();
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

    /// Removes the deadline of a call. It still ends when the node stops.
    pub(super) fn remove_deadline(&mut self, reply: &Reply) {
        let found = self
            .calls
            .iter_mut()
            .rfind(|(_, other)| Arc::ptr_eq(other, reply));
        if let Some((deadline, _)) = found {
            *deadline = Instant::MAX;
        }
    }

    /// Fails the calls whose deadline has passed, and returns their number. `error_of` gives the
    /// error for a call that has had no effect.
    pub(super) fn expire(&mut self, now: Instant, error_of: impl Fn(&Reply) -> Error) -> u64 {
        let mut expired = 0;
        let mut next = Instant::MAX;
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

        // The scan is linear, so delay the next one by 1 ms plus 1 µs for each open call. Otherwise
        // scans would take most of the time while many calls expire one after the other.
        let pause = Duration::from_micros(1000 + self.calls.len() as u64);
        self.next = next.max(now.saturating_add(pause));
        expired
    }

    /// Fails all open calls.
    pub(super) fn halt(&mut self, error: &Error) {
        for (_, reply) in self.calls.drain(..) {
            // A callback that panics must not keep the others from being called.
            let _ = catch_unwind(AssertUnwindSafe(|| reply.give_up(error.clone())));
        }
    }
}

/// Identifies a call by the address of its allocation.
fn address(reply: &Reply) -> *const () {
    Arc::as_ptr(reply).cast()
}

impl Replica {
    /// Returns the timeout errors of the calls that wait for a log position or for a member that
    /// lags. The map is keyed by each call's [`address`].
    fn specific_errors(&self) -> BTreeMap<*const (), Error> {
        let Some(raft) = self.raft() else {
            return BTreeMap::new();
        };

        let cluster = raft.group();
        let applied_index = self.applying.applied.value();
        let reads = self.applying.local.awaited().map(|(index, reply)| {
            let position = Position { cluster, index };
            let error = Error::NotReached {
                position,
                applied_index,
            };
            (address(reply), error)
        });
        let lagging = |reply| (address(reply), Error::Unavailable(Waiting::CatchingUp));
        reads
            .chain(self.membership.postponed().map(lagging))
            .collect()
    }

    /// Fails the calls whose deadline has passed, each with the best known reason.
    pub(super) fn expire(&mut self) {
        // If the node is not ready, that explains every timeout.
        let (waiting, specific_errors) = match self.waiting() {
            Some(waiting) => (waiting, BTreeMap::new()),
            None => (Waiting::Backlog, self.specific_errors()),
        };
        let expired = self.deadlines.expire(self.env.real(), |reply| {
            let specific = specific_errors.get(&address(reply)).cloned();
            specific.unwrap_or_else(|| Error::Unavailable(waiting.clone()))
        });

        // Free the memory that the expired calls hold in the other queues.
        if expired > 0 {
            self.env.counters.calls_timed_out += expired;
            self.proposals.purge();
            self.store.quota.purge();
            self.reads.purge();
            self.applying.purge();
        }
    }
}
