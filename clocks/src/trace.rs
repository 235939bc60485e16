//! Causal traces: events with vector timestamps, as text, SVG space-time diagrams or ShiViz logs.
//!
//! # The problem
//!
//! When devices that talk to each other do something wrong, each has a log of its own, and times in logs say little: a
//! clock runs ahead, another was never set. What one wants to see is which event can have caused which, and a list of
//! lines does not show it.
//!
//! # The idea
//!
//! An [`Event`] carries the vector stamp of its process. That is all one needs to put the events of many processes into
//! one order, to find the message that belongs to an arrival, and to say of any two events whether one can have
//! influenced the other. A [`Recorder`] keeps the latest events of a device, or of a whole simulation; a [`History`]
//! shows them: as [text](History::text) for a terminal, as a [picture](History::svg) that marks the past and the future
//! of one event, and as a [log](History::shiviz) for ShiViz `[Beschastnikh16]`.
//!
//! ```
//! use clocks::trace::{Event, History, Kind, Recorder};
//! use clocks::vector::Dense;
//!
//! let mut recorder = Recorder::<&str, 2, 64>::new();
//! let (mut alice, mut bob) = (Dense::new(), Dense::new());
//!
//! alice.tick(0)?;
//! let message = alice.clone();
//! recorder.record(Event { process: 0, kind: Kind::Send, what: "asks", stamp: alice });
//!
//! bob.observe(1, &message)?;
//! let kind = Kind::Receive { from: 0, sent: message.counters()[0] };
//! recorder.record(Event { process: 1, kind, what: "is asked", stamp: bob });
//!
//! let history = History::new(["alice", "bob"], recorder.events());
//! println!("{}", history.text());
//! # assert_eq!(history.text().to_string().lines().count(), 3);
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! # Bounds
//!
//! A recorder has room for `LEN` events and forgets the oldest for a new one: after a fault one wants the end. An event
//! takes `8 * N + 32` bytes and its words; recording one is constant time. Drawing writes to any [`core::fmt::Write`] and
//! keeps nothing, so it looks up again and again which events belong together: at worst its time grows with the cube of
//! their number. It is for hundreds of events.
//!
//! Nothing here checks that the stamps are true. Wrong stamps give a wrong picture.

mod escape;
mod history;
mod place;
mod shiviz;
mod svg;
mod text;

use heapless::Deque;

use crate::Causality;
use crate::vector::Dense;

pub use history::History;
pub use shiviz::shiviz_entry;

/// What kind of event it is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Kind {
    /// Something that concerns nobody else.
    Local,
    /// A message leaves, to one process or to several.
    Send,
    /// A message arrives.
    Receive {
        /// The process that sent it.
        from: usize,
        /// Which of its events that was: its own entry in the stamp that the message carries.
        sent: u64,
    },
}

/// One event of one of `N` processes.
///
/// `W` says in words what happened. It is formatted when somebody looks, not when it happens: a `&'static str`, an enum
/// with numbers in it, or a `heapless::String`. Whatever else is to be kept with an event has its place in there, too.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Event<W, const N: usize> {
    /// Where it happened, from 0 to `N - 1`. An event of another process is not drawn.
    pub process: usize,
    /// Whether it has to do with a message.
    pub kind: Kind,
    /// What happened, in words.
    pub what: W,
    /// What the process knew after it, including the event itself.
    pub stamp: Dense<N>,
}

impl<W, const N: usize> Event<W, N> {
    /// How this event is related to another.
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        self.stamp.causality(&other.stamp)
    }

    /// Whether this is the event in which the message left that arrived in `arrival`.
    fn is_cause_of(&self, arrival: &Self) -> bool {
        match arrival.kind {
            Kind::Receive { from, sent } => {
                self.process == from && self.stamp.get(from) == Some(sent)
            }
            Kind::Local | Kind::Send => false,
        }
    }
}

/// The latest `LEN` events, at least one, of up to `N` processes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recorder<W, const N: usize, const LEN: usize> {
    events: Deque<Event<W, N>, LEN>,
    forgotten: u64,
}

impl<W, const N: usize, const LEN: usize> Recorder<W, N, LEN> {
    /// Without events.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            events: Deque::new(),
            forgotten: 0,
        }
    }

    /// Keeps an event. If there is no room the oldest is forgotten.
    pub fn record(&mut self, event: Event<W, N>) {
        if self.events.is_full() {
            self.events.pop_front();
            self.forgotten = self.forgotten.saturating_add(1);
        }
        // There is room: a recorder for no events does not build.
        let _ = self.events.push_back(event);
    }

    /// The events, the oldest first. They are moved into one piece for that.
    pub fn events(&mut self) -> &[Event<W, N>] {
        self.events.make_contiguous()
    }

    /// How many events were forgotten.
    #[must_use]
    pub const fn forgotten(&self) -> u64 {
        self.forgotten
    }
}

impl<W, const N: usize, const LEN: usize> Default for Recorder<W, N, LEN> {
    fn default() -> Self {
        Self::new()
    }
}

/// The events, the oldest first, in one or two pieces.
#[cfg(feature = "defmt")]
impl<W: defmt::Format, const N: usize, const LEN: usize> defmt::Format for Recorder<W, N, LEN> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "{}", self.events.as_slices());
    }
}

/// Puts events that several processes recorded into an order in which they can have happened.
///
/// Whoever knows of an event has a stamp with a larger sum.
pub fn arrange<W, const N: usize>(events: &mut [Event<W, N>]) {
    events.sort_unstable_by_key(|event| {
        let known: u128 = event.stamp.counters().iter().copied().map(u128::from).sum();
        (known, event.process)
    });
}
