//! Differential vector clocks (Singhal-Kshemkalyani), which send only the counters that changed.
//!
//! A vector clock of 64 processes adds 512 bytes to every message, although few counters usually
//! change between two messages on a link.
//!
//! On a FIFO link the receiver has the previous message, so the next one needs only the counters
//! that have changed since `[Singhal92]`. The sender tracks that with two arrays of its own event
//! numbers: when each counter was last updated, and when it last sent to each peer.
//!
//! The FIFO order is checked, not assumed. Each [`Delta`] names the message that it follows. After
//! a gap the receiver rejects the next delta, and [`Clock::resynchronise`] makes the sender send
//! its full vector.
//!
//! # Bounds
//!
//! A clock takes `32 * N` bytes plus an index. A delta takes 8 bytes, one bit per process, and 8
//! bytes per changed counter. With 64 processes, that is 24 bytes instead of 512 if only the
//! sender's counter changed, and 528 if all did. Every operation makes one pass over `N` counters.
//!
//! # Deviations
//!
//! The paper assumes FIFO order and does not number messages. Here the sender's own counter, which
//! is sent anyway, identifies the message. The receiver's counter is omitted, because the receiver
//! knows it best. Only a full vector includes it, so that a receiver can detect that it has lost
//! its clock.

use core::fmt;

use super::{Dense, ObserveError, TickError};
use crate::{BufferTooSmall, Canonical, DecodeError};

/// The vector clock of one process, with a record of what it has sent to each peer.
///
/// Each direction of a link must be FIFO and should not lose messages. A message that arrives out
/// of order is rejected and does not count as an event.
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
    /// For each counter, the local event at which it was last updated.
    updated: [u64; N],
    /// For each peer, the local event of the last send, or zero if it needs a full vector.
    sent: [u64; N],
    /// For each peer, its send event of the last message received from it.
    received: [u64; N],
}

/// The counters of the sender's clock that the receiver may not have yet.
///
/// A delta is not the message's timestamp. It gives the receive event an exact timestamp, but the
/// send event cannot be compared with others. If you need that, send a [`Dense`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Delta<const N: usize> {
    /// The send event of the previous message on this link, or zero if this is a full vector.
    since: u64,
    /// The changed counters, with zeros for the others.
    news: Dense<N>,
}

impl<const N: usize> Clock<N> {
    /// Creates the clock of the process with index `place`, or returns `None` if `place >= N`.
    ///
    /// `clock` is the persisted vector after a restart, and all zeros for a new process. The first
    /// message to each peer carries the full vector.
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

    /// The full vector clock, which is the timestamp of the last event.
    #[inline]
    #[must_use]
    pub const fn clock(&self) -> &Dense<N> {
        &self.clock
    }

    /// Records a local event.
    ///
    /// # Errors
    ///
    /// [`TickError::Exhausted`]; nothing changed.
    #[inline]
    pub fn tick(&mut self) -> Result<(), TickError> {
        self.clock.tick(self.place)
    }

    /// Records a send event, and returns the delta to attach to the message. Send the messages in
    /// the order of these calls.
    ///
    /// # Errors
    ///
    /// [`TickError`], with [`TickError::NoPlace`] if `to >= N`. Nothing changed.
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
            let is_changed = place == self.place || (*updated > since && place != to);
            *new = if is_changed { *counter } else { 0 };
        }
        let news = Dense::from_counters(news);
        Ok(Delta { since, news })
    }

    /// Applies a message's delta and records the receive event.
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

    /// Makes the next message to `peer` carry the full vector. An unknown peer is ignored.
    ///
    /// Call it after the peer has reported [`ReceiveError::Missing`], and after a reconnection.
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
    /// As [`ObserveError::Forgotten`]. Create the clock again from the persisted vector.
    Forgotten,
    /// An earlier message from this sender has not arrived. If it is delayed, receive it first and
    /// then this one. If it is lost, have the sender call [`Clock::resynchronise`].
    Missing,
    /// This message or a later one has already been received. Drop it. If all messages from a
    /// sender fail like this, it has restarted without its clock.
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

/// The previous send event. Then, for each group of eight processes, a bitmap byte (least
/// significant bit first) and the changed counters.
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
