//! What somebody may want to know, derived from what is so and what was told.

use core::array;

use crate::sync::ntp::Kiss;

use super::bit;

/// Something that an operator may want to know. None of them needs an answer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Event {
    /// There is an estimate now.
    Synchronised,
    /// There is none any more: servers fell silent for too long, or do not agree. The last one still holds, with an error
    /// that grows.
    Lost,
    /// Eight questions in a row brought no answer with the time, or the driver said that the server cannot be reached. If it did
    /// answer, [`handle_packet`](super::Synchroniser::handle_packet) has said each time why that was of no use: it may not know
    /// the time itself.
    Unreachable {
        /// Which one.
        server: usize,
    },
    /// The server is a falseticker: its time disagrees with that of the majority.
    #[doc(alias("falseticker", "Byzantine"))]
    Liar {
        /// Which one.
        server: usize,
    },
    /// The server wants to be asked less, which happens, or not at all: then it was stopped, and another one is needed.
    Kiss {
        /// Which one.
        server: usize,
        /// What it said.
        kiss: Kiss,
    },
}

/// Servers of which something is so, and those of which it was told.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Marks {
    so: u32,
    told: u32,
}

impl Marks {
    /// What is no longer so can be told again.
    fn set(&mut self, so: u32) {
        self.so = so;
        self.told &= so;
    }

    fn next(&mut self) -> Option<usize> {
        let untold = self.so & !self.told;
        let server = usize::try_from(untold.trailing_zeros()).ok()?;
        self.told |= bit(server);
        (untold != 0).then_some(server)
    }
}

/// Events are not queued: each is a difference between what is so and what was told, so that there are never too many.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct News<const SERVERS: usize> {
    unreachable: Marks,
    lying: Marks,
    /// The latest of each server.
    kisses: [Option<Kiss>; SERVERS],
    told_synchronised: bool,
}

impl<const SERVERS: usize> News<SERVERS> {
    pub(super) fn new() -> Self {
        Self {
            unreachable: Marks::default(),
            lying: Marks::default(),
            kisses: array::from_fn(|_| None),
            told_synchronised: false,
        }
    }

    pub(super) fn unreachable(&mut self, server: usize) {
        self.unreachable.set(self.unreachable.so | bit(server));
    }

    pub(super) fn reachable(&mut self, server: usize) {
        self.unreachable.set(self.unreachable.so & !bit(server));
    }

    pub(super) fn lying(&mut self, servers: u32) {
        self.lying.set(servers);
    }

    pub(super) fn kiss(&mut self, server: usize, kiss: Kiss) {
        if let Some(place) = self.kisses.get_mut(server) {
            *place = Some(kiss);
        }
    }

    /// The number begins to stand for another server, or for none.
    pub(super) fn forget(&mut self, server: usize) {
        self.reachable(server);
        if let Some(kiss) = self.kisses.get_mut(server) {
            *kiss = None;
        }
    }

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
        if let Some(server) = self.lying.next() {
            return Some(Event::Liar { server });
        }
        if self.told_synchronised == synchronised {
            return None;
        }
        self.told_synchronised = synchronised;
        Some(if synchronised {
            Event::Synchronised
        } else {
            Event::Lost
        })
    }
}
