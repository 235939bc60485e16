//! Tracks all open calls, wherever they wait, so that each ends at its deadline or when the node
//! stops.
//!
//! The replica registers each call here when it arrives. Deadlines are in real time, even on a host
//! that slows the replica's clock. The [calls themselves](crate::server::calls::open_calls) are
//! shared with the watchdog.

use std::collections::HashMap;

use clocks::{Duration, Instant};

use super::Replica;
use super::env::Env;
use super::explain::explain;
use crate::server::calls::call::Reply;
use crate::server::calls::open_calls::{Kind, address};
use crate::server::channels::mailbox::Mail;
use crate::server::{Error, Position, Waiting};

/// The timer of one replica's open calls.
pub(super) struct Deadlines {
    /// No call expires before this.
    pub(super) next: Instant,
}

impl Deadlines {
    pub(super) const fn new() -> Self {
        Deadlines { next: Instant::MAX }
    }

    /// Adds calls that have just arrived with this timeout.
    pub(super) fn push(
        &mut self,
        env: &Env,
        kind: Option<Kind>,
        timeout: Duration,
        replies: &[Reply],
    ) {
        let mut calls = env.shared.open_calls();
        calls.now = env.real();
        let deadline = calls.now.saturating_add(timeout);
        calls.push(deadline, kind.map(|kind| (kind, timeout)), replies);
        self.next = self.next.min(deadline);
    }

    /// Fails the calls whose deadline has passed, and returns their number. `error_of` gives the
    /// error for a call that has had no effect.
    fn expire(&mut self, env: &Env, error_of: impl Fn(&Reply) -> Error) -> u64 {
        let now = env.real();
        let due = env.shared.open_calls().due(now);
        due.iter().for_each(|reply| reply.give_up(error_of(reply)));

        let mut calls = env.shared.open_calls();
        calls.sweep();
        let next = calls.iter().map(|call| call.deadline).min();
        // The scan is linear, so delay the next one by 1 ms plus 1 µs for each open call. Otherwise
        // scans would take most of the time while many calls expire one after the other.
        let pause = Duration::from_micros(1000 + calls.iter().len() as u64);
        self.next = next.unwrap_or(Instant::MAX).max(now.saturating_add(pause));
        due.len() as u64
    }
}

impl Replica {
    /// Starts the deadlines of the calls in the collected mail. Call it before any of that mail is
    /// handled, because handling one piece can block or stop the node.
    pub(crate) fn register_calls(&mut self, now: Instant, mail: &[Mail]) {
        self.env.now = now;
        for mail in mail {
            if let Some((replies, timeout)) = mail.calls() {
                self.deadlines
                    .push(&self.env, mail.kind(), timeout.into(), replies);
            }
        }
    }

    /// Returns the timeout errors of the calls that wait for a log position, a comparison or a
    /// member that lags. The map is keyed by each call's [`address`].
    fn specific_errors(&self) -> HashMap<*const (), Error> {
        let Some(raft) = self.raft() else {
            return HashMap::new();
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
            .chain(
                self.uncompared_stop_checks(raft)
                    .map(|(reply, error)| (address(reply), error)),
            )
            .collect()
    }

    /// Fails the calls whose deadline has passed, each with the best known reason.
    pub(super) fn expire(&mut self) {
        // If the node is not ready, that explains every timeout.
        let (waiting, specific_errors) = match self.waiting() {
            Some(waiting) => (waiting, HashMap::new()),
            None => (Waiting::Backlog, self.specific_errors()),
        };
        if waiting == Waiting::Backlog {
            let (now, calls) = (self.env.real(), self.env.shared.open_calls());
            for kind in [Kind::Command, Kind::Read] {
                for (call, timeout) in calls.of_kind(kind) {
                    if call.deadline <= now && !specific_errors.contains_key(&address(&call.reply))
                    {
                        self.overload.on_expired(now, kind, timeout);
                    }
                }
            }
        }
        let expired = self.deadlines.expire(&self.env, |reply| {
            let specific = specific_errors.get(&address(reply)).cloned();
            specific.unwrap_or_else(|| Error::Unavailable(waiting.clone()))
        });

        if expired > 0 {
            explain!(self.env, calls = expired, "calls have timed out: {waiting}");
            self.env.counters.calls_timed_out += expired;
            self.purge();
        }
    }

    /// Frees the memory that ended calls hold in the other queues.
    pub(super) fn purge(&mut self) {
        self.proposals.purge();
        self.store.quota.purge();
        self.reads.purge();
        self.applying.purge();
        self.verifier.purge();
    }
}
