//! The NTP client's events. Each is derived from the difference between the client's current state
//! and what it has already reported.
//!
//! [`Synchroniser::poll_event`](super::Synchroniser::poll_event) returns them. A server is
//! identified by its index, and a set of servers is a `u32` bitmap. A *falseticker* is a server
//! with a wrong time. With a *kiss-o'-death* packet, a server asks the client to slow down or stop.

use core::array;

use crate::sync::ntp::Kiss;

use super::bit;

/// A notification for the operator. No event requires a response.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Event {
    /// An estimate is available.
    Synchronised,
    /// There is no estimate any more, because the servers disagree or have been silent for too
    /// long. The last estimate still holds, with a growing error.
    Lost,
    /// Eight requests in a row got no valid response, or the driver reported the server
    /// unreachable.
    ///
    /// If the server did respond, for example while unsynchronised,
    /// [`handle_packet`](super::Synchroniser::handle_packet) returned the reason for each
    /// rejection.
    Unreachable {
        /// The index of the server.
        server: usize,
    },
    /// The server is a falseticker: its time disagrees with that of the majority.
    #[doc(alias("falseticker", "Byzantine"))]
    Liar {
        /// The index of the server.
        server: usize,
    },
    /// The server sent a kiss-o'-death packet, and the client has obeyed it. If the server denied
    /// access, it was stopped and needs a replacement.
    Kiss {
        /// The index of the server.
        server: usize,
        /// The kiss code.
        kiss: Kiss,
    },
}

/// Bitmaps of the servers for which a condition holds, and of those for which it was reported.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Condition {
    active: u32,
    reported: u32,
}

impl Condition {
    /// Sets the servers for which the condition holds. If it has ended for a server, it is reported
    /// again when it recurs.
    fn set(&mut self, active: u32) {
        self.active = active;
        self.reported &= active;
    }

    /// The first server whose condition is unreported. It counts as reported from now on.
    fn next(&mut self) -> Option<usize> {
        let unreported = self.active & !self.reported;
        // If no bit is set, `server` is 32, whose mask is zero, and the result is `None`.
        let server = usize::try_from(unreported.trailing_zeros()).ok()?;
        self.reported |= bit(server);
        (unreported != 0).then_some(server)
    }
}

/// The pending events. They are derived from state, so there is no queue that could overflow.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct PendingEvents<const SERVERS: usize> {
    unreachable: Condition,
    falsetickers: Condition,
    /// The latest unreported kiss code of each server.
    kisses: [Option<Kiss>; SERVERS],
    /// Whether the client had an estimate, according to the events reported so far.
    reported_synchronised: bool,
}

impl<const SERVERS: usize> PendingEvents<SERVERS> {
    pub(super) fn new() -> Self {
        Self {
            unreachable: Condition::default(),
            falsetickers: Condition::default(),
            kisses: array::from_fn(|_| None),
            reported_synchronised: false,
        }
    }

    pub(super) fn mark_unreachable(&mut self, server: usize) {
        self.unreachable.set(self.unreachable.active | bit(server));
    }

    pub(super) fn mark_reachable(&mut self, server: usize) {
        self.unreachable.set(self.unreachable.active & !bit(server));
    }

    pub(super) fn set_falsetickers(&mut self, servers: u32) {
        self.falsetickers.set(servers);
    }

    pub(super) fn record_kiss(&mut self, server: usize, kiss: Kiss) {
        if let Some(slot) = self.kisses.get_mut(server) {
            *slot = Some(kiss);
        }
    }

    /// Drops the events of a server that was stopped or replaced.
    pub(super) fn forget_server(&mut self, server: usize) {
        self.mark_reachable(server);
        if let Some(kiss) = self.kisses.get_mut(server) {
            *kiss = None;
        }
    }

    /// The next unreported event. `synchronised` says whether the client has an estimate.
    pub(super) fn next(&mut self, synchronised: bool) -> Option<Event> {
        let mut kisses = self.kisses.iter_mut().enumerate();
        if let Some(event) = kisses.find_map(|(server, kiss)| {
            let kiss = kiss.take()?;
            Some(Event::Kiss { server, kiss })
        }) {
            return Some(event);
        }
        if let Some(server) = self.unreachable.next() {
            return Some(Event::Unreachable { server });
        }
        if let Some(server) = self.falsetickers.next() {
            return Some(Event::Liar { server });
        }

        if self.reported_synchronised == synchronised {
            return None;
        }
        self.reported_synchronised = synchronised;
        Some(if synchronised {
            Event::Synchronised
        } else {
            Event::Lost
        })
    }
}
