//! Nodes with timers, and links of which some are cut.

use paxos_core::Ticket;
use simulator::world::random::{Random, Stream};

use crate::agenda::Agenda;

/// Which links there are.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Links {
    All,
    /// These two do not reach each other.
    Without(usize, usize),
    /// All nodes reach this one, but not each other.
    Star(usize),
}

impl Links {
    pub(crate) const fn join(self, one: usize, other: usize) -> bool {
        match self {
            Self::All => true,
            Self::Without(a, b) => !(one == a && other == b || one == b && other == a),
            Self::Star(centre) => one == centre || other == centre,
        }
    }
}

/// What may happen to a node.
#[derive(Debug)]
pub(crate) enum Event<M> {
    /// Its timer.
    Wake,
    /// A message of this node arrives.
    Arrive(usize, M),
    /// A write completed. It does not count if the node has crashed since the write began.
    Stored(Ticket),
}

/// Between the nodes. Times are microseconds.
pub(crate) struct Network<M> {
    pub(crate) links: Links,
    /// One way; each message takes between half and one and a half times as long.
    latency: u64,
    /// Each event, with the node at which it happens.
    pub(super) agenda: Agenda<(usize, Event<M>)>,
    pub(super) random: Random,
    /// Messages that were sent.
    pub(crate) sent: u64,
}

impl<M> Network<M> {
    pub(crate) fn new(latency: u64, seed: u64) -> Self {
        Self {
            links: Links::All,
            latency,
            agenda: Agenda::new(),
            random: Random::new(seed, Stream::Network),
            sent: 0,
        }
    }

    pub(crate) const fn now(&self) -> u64 {
        self.agenda.now()
    }

    pub(crate) fn send(&mut self, from: usize, to: usize, message: M) {
        self.sent += 1;
        if self.links.join(from, to) {
            let delay = self.random.between(self.latency / 2, self.latency * 3 / 2);
            self.agenda.add(delay, (to, Event::Arrive(from, message)));
        }
    }

    /// The timer of a node is to ring at `time`.
    pub(crate) fn wake(&mut self, at: usize, time: u64) {
        let delay = time.saturating_sub(self.agenda.now());
        self.agenda.add(delay, (at, Event::Wake));
    }
}
