//! Learning the chosen value without proposing one.
//!
//! There is no separate query message. A node that knows the chosen value answers any `Refused`
//! with it. So a node asks by sending `Refused` with its promised ballot, or, if it has none, with
//! the lowest ballot of the epoch, which preempts no attempt.

use clocks::Instant;
use quorum::{Member, System};

use super::node::{Phase, Synod};
use crate::Ballot;

/// How many times a node with nothing to propose asks for the chosen value, with backoff. It then
/// gives up, because it is possible that nothing was chosen.
const ASKS_MAX: u8 = 8;

impl<V: Clone + Eq, P: System, A: System> Synod<V, P, A> {
    /// Asks the others for the chosen value, now and a few more times, unless this node knows it.
    ///
    /// Use this on a node that does not propose, such as a learner or a node that was down.
    pub fn ask(&mut self, now: Instant) {
        self.asked = 0;
        if matches!(self.phase, Phase::Waiting) {
            self.become_preparing(now);
        }
    }

    /// Queries the other nodes for the chosen value, because this node has none to propose.
    pub(super) fn maybe_ask(&mut self, now: Instant) {
        if self.asked < ASKS_MAX {
            self.asked += 1;
            self.unsent = self.config.others();
            self.backoff.back_off(now, self.config.patience);
        }
    }

    /// The ballot to put in a query.
    pub(super) fn query_ballot(&self) -> Ballot {
        let promised = self.acceptor.memory().promised();
        promised.unwrap_or(self.lowest())
    }

    /// The lowest ballot of the epoch.
    pub(super) fn lowest(&self) -> Ballot {
        Ballot::first(self.config.epoch, Member::FIRST)
    }
}
