//! Causal traces: events with vector timestamps, as text, SVG space-time diagrams or ShiViz logs.
//!
//! Timestamps in the logs of separate devices are unreliable, because clocks run ahead or were
//! never set. Debugging needs to know which event can have caused which, and a merged log does not
//! show that.
//!
//! An [`Event`] carries the vector timestamp of its process. That is enough to order the events of
//! all processes, to match each receive with its send, and to decide happens-before for any two
//! events. A [`Recorder`] keeps the latest events of a device or a simulation. A [`History`]
//! renders them as [text](History::text) for a terminal, as an [SVG diagram](History::svg) that
//! marks the past and future of one event, or as a [log](History::shiviz) for ShiViz
//! `[Beschastnikh16]`.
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
//! A recorder holds `LEN` events and drops the oldest when it is full, because the last events
//! before a fault matter most. An event takes `8 * N + 32` bytes plus its label, and is recorded in
//! constant time. Rendering writes to any [`core::fmt::Write`] and keeps no index, so it searches
//! repeatedly for related events and takes cubic time in the worst case. It is meant for hundreds
//! of events.
//!
//! Timestamps are not validated, and wrong ones give a wrong diagram.

mod escape;
mod history;
mod layout;
mod shiviz;
mod svg;
mod text;

use heapless::Deque;

use crate::Causality;
use crate::vector::Dense;

pub use history::History;
pub use shiviz::shiviz_entry;

/// Whether an event is local, a send or a receive.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Kind {
    /// An event that involves no message.
    Local,
    /// A message is sent to one or more processes.
    Send,
    /// A message is received.
    Receive {
        /// The process that sent it.
        from: usize,
        /// The sender's own counter in the message's timestamp, which identifies the send event.
        sent: u64,
    },
}

/// One event of one of `N` processes.
///
/// `W` is the label, which is formatted only for rendering. It can be a `&'static str`, an enum
/// with data or a `heapless::String`, and can hold anything else that you want to keep with the
/// event.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Event<W, const N: usize> {
    /// The process, in `0..N`. An event with any other value is not drawn.
    pub process: usize,
    /// Whether it is local, a send or a receive.
    pub kind: Kind,
    /// The label, which describes what happened.
    pub what: W,
    /// The process's vector clock just after the event.
    pub stamp: Dense<N>,
}

impl<W, const N: usize> Event<W, N> {
    /// The happens-before relation between this event and `other`.
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        self.stamp.causality(&other.stamp)
    }

    /// Whether this event sent the message that `receive` receives.
    fn is_send_of(&self, receive: &Self) -> bool {
        match receive.kind {
            Kind::Receive { from, sent } => {
                self.process == from && self.stamp.get(from) == Some(sent)
            }
            Kind::Local | Kind::Send => false,
        }
    }
}

/// A ring buffer of the last `LEN` events of up to `N` processes. `LEN` must be at least 1.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recorder<W, const N: usize, const LEN: usize> {
    events: Deque<Event<W, N>, LEN>,
    /// The number of events that were dropped to make room.
    dropped: u64,
}

impl<W, const N: usize, const LEN: usize> Recorder<W, N, LEN> {
    /// Creates an empty recorder.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            events: Deque::new(),
            dropped: 0,
        }
    }

    /// Records an event, and drops the oldest if the buffer is full.
    pub fn record(&mut self, event: Event<W, N>) {
        if self.events.is_full() {
            self.events.pop_front();
            self.dropped = self.dropped.saturating_add(1);
        }
        // This cannot fail, because a capacity of zero does not compile.
        let _ = self.events.push_back(event);
    }

    /// The events, oldest first. This rotates the buffer to make them contiguous.
    pub fn events(&mut self) -> &[Event<W, N>] {
        self.events.make_contiguous()
    }

    /// The number of events that were dropped.
    #[must_use]
    pub const fn forgotten(&self) -> u64 {
        self.dropped
    }
}

impl<W, const N: usize, const LEN: usize> Default for Recorder<W, N, LEN> {
    fn default() -> Self {
        Self::new()
    }
}

/// Formats the events, oldest first, as the ring buffer's two slices.
#[cfg(feature = "defmt")]
impl<W: defmt::Format, const N: usize, const LEN: usize> defmt::Format for Recorder<W, N, LEN> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "{}", self.events.as_slices());
    }
}

/// Sorts the events of several processes into an order that respects causality.
///
/// It sorts by the sum of the counters, which is greater for an effect than for its cause.
pub fn arrange<W, const N: usize>(events: &mut [Event<W, N>]) {
    events.sort_unstable_by_key(|event| {
        let counter_sum: u128 = event.stamp.counters().iter().copied().map(u128::from).sum();
        (counter_sum, event.process)
    });
}
