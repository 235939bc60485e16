//! Learning the chosen value without proposing one.
//!
//! There is no separate query message. A node that knows the chosen value answers any nack
//! (`Refused`) with it. So a node asks by sending `Refused` with its promised ballot. If it has
//! none, it sends the lowest ballot of the current configuration (epoch), which preempts no
//! attempt.

use clocks::Instant;
use quorum::{Member, System};

use super::node::{Phase, Synod};
use crate::Ballot;

/// How many times a node with nothing to propose asks for the chosen value, with backoff. It then
/// gives up, because it is possible that nothing was chosen.
const QUERIES_MAX: u8 = 8;

impl<V: Clone + Eq, P: System, A: System> Synod<V, P, A> {
    /// Asks the others for the chosen value, now and a few more times, unless this node knows it.
    ///
    /// Use this on a node that does not propose, such as a learner or a node that was down.
    pub fn ask(&mut self, now: Instant) {
        self.queries_sent = 0;
        if matches!(self.phase, Phase::Waiting) {
            self.become_preparing(now);
        }
    }

    /// Queries the other nodes for the chosen value, because this node has none to propose. The
    /// next query follows after a backoff based on the timeout, `config.patience`.
    pub(super) fn maybe_query(&mut self, now: Instant) {
        if self.queries_sent < QUERIES_MAX {
            self.queries_sent += 1;
            self.unsent = self.config.others();
            self.backoff.back_off(now, self.config.patience);
        }
    }

    /// The ballot to put in a query.
    pub(super) fn query_ballot(&self) -> Ballot {
        let promised = self.acceptor.memory().promised();
        promised.unwrap_or(self.lowest_ballot())
    }

    /// The lowest ballot of the epoch.
    pub(super) fn lowest_ballot(&self) -> Ballot {
        Ballot::first(self.config.epoch, Member::FIRST)
    }
}
