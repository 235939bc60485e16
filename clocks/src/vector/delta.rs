//! Differential vector clocks (Singhal-Kshemkalyani), which send only the counters that changed.
//!
//! # The problem
//!
//! A vector clock of 64 processes puts 512 bytes on every message, although most processes talk to few others and
//! little changes between two messages.
//!
//! # The idea
//!
//! Whoever gets the messages of a link in order has what the last one said, so the next one need only say what has
//! changed since `[Singhal92]`. Two arrays are enough to know it: at which own event each counter was last updated, and
//! at which own event the last message left for each peer.
//!
//! All rests on the order of the link, so it is checked rather than believed: a [`Delta`] says after which message it
//! follows. Where one is missing, the next is refused, and [`Clock::resynchronise`] makes the sender say everything
//! again.
//!
//! # Bounds
//!
//! `32 * N` bytes and a place. On the wire a delta has 8 bytes, a bit for each place, and 8 bytes for each counter that
//! changed: 24 instead of 512 bytes among 64 processes if only the sender has done something, 528 if all have. Every
//! operation is one pass over `N`.
//!
//! # Deviations
//!
//! The paper numbers nothing and assumes the order; here the number of the sending event, which travels anyway, tells
//! one message from another. The receiver's own counter is left out, because nobody knows it better, except in a
//! message that says everything: there it shows a receiver that it has forgotten its clock.

use core::fmt;

use super::{Dense, ObserveError, TickError};
use crate::{BufferTooSmall, Canonical, DecodeError};

/// The vector clock of one process, and what its peers have heard of it.
///
/// Links must keep the order of their messages and should not lose any; each direction counts for itself. What arrives
/// in another order is refused and is no event.
///
/// ```
/// use clocks::vector::{Dense, delta::Clock};
///
/// let mut alice = Clock::<64>::new(0, Dense::new()).unwrap();
/// let mut bob = Clock::<64>::new(1, Dense::new()).unwrap();
/// let delta = alice.send(1)?; // travels with a message
/// bob.receive(0, &delta)?;
/// assert_eq!(bob.clock().counters()[..3], [1, 1, 0]);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Clock<const N: usize> {
    place: usize,
    clock: Dense<N>,
    /// At which own event each counter was last updated.
    updated: [u64; N],
    /// At which own event the last message left for each peer; zero if it has none to build on.
    sent: [u64; N],
    /// At which event of each peer the last message that arrived from there had left.
    received: [u64; N],
}

/// What a message says about the clock of its sender: the counters that its receiver does not know yet.
///
/// It is not the stamp of the message. Its receiver knows exactly what happened before its own event, but cannot
/// compare the departure with others; where that matters, send a [`Dense`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Delta<const N: usize> {
    /// The event of the sender that sent the message before this one; zero if this one builds on none.
    since: u64,
    /// Zero where nothing is new.
    news: Dense<N>,
}

impl<const N: usize> Clock<N> {
    /// The clock of the process at `place`, with what it knew when it stopped, or nothing if it is new. The first
    /// message to each peer says everything. `None` if there is no such place.
    #[must_use]
    pub fn new(place: usize, clock: Dense<N>) -> Option<Self> {
        (place < N).then_some(Self {
            place,
            clock,
            updated: [0; N],
            sent: [0; N],
            received: [0; N],
        })
    }

    /// The plain vector clock: the stamp of the last event.
    #[inline]
    #[must_use]
    pub const fn clock(&self) -> &Dense<N> {
        &self.clock
    }

    /// Counts an event that concerns nobody else.
    ///
    /// # Errors
    ///
    /// [`TickError::Exhausted`]; nothing changed.
    #[inline]
    pub fn tick(&mut self) -> Result<(), TickError> {
        self.clock.tick(self.place)
    }

    /// Counts the departure of a message and gives what is to travel with it. Call it in the order of the link.
    ///
    /// # Errors
    ///
    /// [`TickError`], [`TickError::NoPlace`] being about `to`; nothing changed.
    pub fn send(&mut self, to: usize) -> Result<Delta<N>, TickError> {
        let sent = self.sent.get_mut(to).ok_or(TickError::NoPlace)?;
        self.clock.tick(self.place)?;
        let since = core::mem::replace(sent, self.clock.get(self.place).unwrap_or(0));
        if since == 0 {
            let news = self.clock.clone();
            return Ok(Delta { since, news });
        }
        let mut news = [0; N];
        let known = self.clock.counters().iter().zip(&self.updated);
        for (place, (new, (counter, updated))) in news.iter_mut().zip(known).enumerate() {
            let is_news = place == self.place || (*updated > since && place != to);
            *new = if is_news { *counter } else { 0 };
        }
        let news = Dense::from_counters(news);
        Ok(Delta { since, news })
    }

    /// Counts the arrival of a message and takes over what it says.
    ///
    /// # Errors
    ///
    /// [`ReceiveError`]; nothing changed.
    pub fn receive(&mut self, from: usize, delta: &Delta<N>) -> Result<(), ReceiveError> {
        let received = self.received.get_mut(from).ok_or(ReceiveError::NoPlace)?;
        let sent = delta.news.get(from).unwrap_or(0);
        if sent <= *received {
            return Err(ReceiveError::Repeated);
        }
        if delta.since > *received {
            return Err(ReceiveError::Missing);
        }
        let next = self.clock.next(self.place, &delta.news)?;
        *received = sent;
        let counters = self.clock.counters.iter_mut().zip(&mut self.updated);
        for ((counter, updated), new) in counters.zip(delta.news.counters()) {
            if new > counter {
                (*counter, *updated) = (*new, next);
            }
        }
        if let Some(counter) = self.clock.counters.get_mut(self.place) {
            *counter = next;
        }
        Ok(())
    }

    /// Lets the next message to a peer say everything, because the peer refused one with [`ReceiveError::Missing`], or
    /// because the link was made anew. Nothing happens if there is no such peer.
    #[inline]
    pub fn resynchronise(&mut self, peer: usize) {
        if let Some(sent) = self.sent.get_mut(peer) {
            *sent = 0;
        }
    }
}

/// Why a message could not be received. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ReceiveError {
    /// The sender has no slot in the vector.
    #[doc(alias = "NoSlot")]
    NoPlace,
    /// As [`ObserveError::Exhausted`].
    Exhausted,
    /// As [`ObserveError::Forgotten`]. Begin anew with the clock that was kept.
    Forgotten,
    /// A message that the same sender sent before this one has not arrived. If it is late, receive it first and then
    /// this one; if it is lost, let the sender call [`Clock::resynchronise`].
    Missing,
    /// This message has arrived before, or one that was sent after it has. Drop it. If nothing else comes from a sender
    /// any more, it has restarted without its clock.
    Repeated,
}

impl From<ObserveError> for ReceiveError {
    fn from(error: ObserveError) -> Self {
        match error {
            ObserveError::NoPlace => Self::NoPlace,
            ObserveError::Exhausted => Self::Exhausted,
            ObserveError::Forgotten => Self::Forgotten,
        }
    }
}

impl fmt::Display for ReceiveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPlace => ObserveError::NoPlace.fmt(f),
            Self::Exhausted => ObserveError::Exhausted.fmt(f),
            Self::Forgotten => ObserveError::Forgotten.fmt(f),
            Self::Missing => f.write_str(
                "an earlier message of this link is missing; wait for it or let its sender resynchronise",
            ),
            Self::Repeated => {
                f.write_str("this message or one sent after it has arrived before; drop it")
            }
        }
    }
}

impl core::error::Error for ReceiveError {}

/// The event it builds on; then for every eight places a byte that says which of them are news, the lowest bit for the
/// first, and their counters.
impl<const N: usize> Canonical for Delta<N> {
    const LEN_MAX: usize = u64::LEN_MAX + N.div_ceil(8) + Dense::<N>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let mut rest = self.since.put(buffer)?;
        for eight in self.news.counters().chunks(8) {
            let bits = eight.iter().rev();
            let bits = bits.fold(0_u8, |bits, new| bits << 1 | u8::from(*new > 0));
            rest = bits.put(rest)?;
            for new in eight.iter().filter(|new| **new > 0) {
                rest = new.put(rest)?;
            }
        }
        Ok(rest)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (since, mut rest) = u64::take(bytes)?;
        let mut news = [0; N];
        for eight in news.chunks_mut(8) {
            let (mut bits, after) = u8::take(rest)?;
            rest = after;
            for new in eight {
                if bits & 1 > 0 {
                    (*new, rest) = u64::take(rest)?;
                    if *new == 0 {
                        return Err(DecodeError::NotCanonical);
                    }
                }
                bits >>= 1;
            }
            if bits > 0 {
                return Err(DecodeError::NotCanonical);
            }
        }
        let news = Dense::from_counters(news);
        Ok((Self { since, news }, rest))
    }
}
