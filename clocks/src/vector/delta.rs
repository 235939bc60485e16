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
    /// The index of the process that owns this clock, below `N`.
    own_index: usize,
    clock: Dense<N>,
    /// For each counter, this process's own counter when it was last updated.
    last_update: [u64; N],
    /// For each peer, this process's own counter at the last send to it, or zero if it needs a full
    /// vector.
    last_sent: [u64; N],
    /// For each peer, that peer's own counter in the last message received from it.
    last_received: [u64; N],
}

/// The counters of the sender's clock that the receiver may not have yet.
///
/// A delta is not the message's timestamp. The receiver gets an exact timestamp for its receive
/// event, but cannot reconstruct that of the send event. If you need that, send a [`Dense`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Delta<const N: usize> {
    /// The sender's own counter at the previous message on this link, or zero if this is a full
    /// vector.
    since: u64,
    /// The changed counters, with zeros for the others.
    #[cfg_attr(feature = "serde", serde(rename = "news"))]
    changed: Dense<N>,
}

impl<const N: usize> Clock<N> {
    /// Creates the clock of the process with index `process`, or returns `None` if `process >= N`.
    ///
    /// `clock` is the persisted vector after a restart, and all zeros for a new process. The first
    /// message to each peer carries the full vector.
    #[must_use]
    pub fn new(process: usize, clock: Dense<N>) -> Option<Self> {
        (process < N).then_some(Self {
            own_index: process,
            clock,
            last_update: [0; N],
            last_sent: [0; N],
            last_received: [0; N],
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
        self.clock.tick(self.own_index)
    }

    /// Records a send event, and returns the delta to attach to the message. Send the messages in
    /// the order of these calls.
    ///
    /// # Errors
    ///
    /// [`TickError`], with [`TickError::NoPlace`] if `to >= N`. Nothing changed.
    pub fn send(&mut self, to: usize) -> Result<Delta<N>, TickError> {
        let last_sent = self.last_sent.get_mut(to).ok_or(TickError::NoPlace)?;
        self.clock.tick(self.own_index)?;
        // This process's own counter at the previous send to this peer. The new one replaces it.
        let since = core::mem::replace(last_sent, self.clock.get(self.own_index).unwrap_or(0));
        // The first message on a link, or the first after `resynchronise`, has the full vector.
        if since == 0 {
            let changed = self.clock.clone();
            return Ok(Delta { since, changed });
        }

        let mut changed = [0; N];
        let current = self.clock.counters().iter().zip(&self.last_update);
        for (process, (entry, (counter, last_update))) in
            changed.iter_mut().zip(current).enumerate()
        {
            // This process's own counter is always sent, because it identifies the message. The
            // receiver's counter is left out, because the receiver knows it best.
            let is_changed = process == self.own_index || (*last_update > since && process != to);
            *entry = if is_changed { *counter } else { 0 };
        }
        let changed = Dense::from_counters(changed);
        Ok(Delta { since, changed })
    }

    /// Applies a message's delta and records the receive event.
    ///
    /// # Errors
    ///
    /// [`ReceiveError`]; nothing changed.
    pub fn receive(&mut self, from: usize, delta: &Delta<N>) -> Result<(), ReceiveError> {
        let last_received = self
            .last_received
            .get_mut(from)
            .ok_or(ReceiveError::NoPlace)?;

        // Check the FIFO order. The sender's own counter identifies this message, and `since` the
        // one before it. A full vector has a `since` of zero, so it is accepted after any gap.
        let sent = delta.changed.get(from).unwrap_or(0);
        if sent <= *last_received {
            return Err(ReceiveError::Repeated);
        }
        if delta.since > *last_received {
            return Err(ReceiveError::Missing);
        }
        let next = self
            .clock
            .counter_after_receive(self.own_index, &delta.changed)?;

        // Nothing can fail from here on. Each counter that grows is marked as updated at this
        // event, so that the next delta on each link passes it on.
        *last_received = sent;
        let counters = self.clock.counters.iter_mut().zip(&mut self.last_update);
        for ((counter, last_update), incoming) in counters.zip(delta.changed.counters()) {
            if incoming > counter {
                *counter = *incoming;
                *last_update = next;
            }
        }
        if let Some(counter) = self.clock.counters.get_mut(self.own_index) {
            *counter = next;
        }
        Ok(())
    }

    /// Makes the next message to `peer` carry the full vector. An unknown peer is ignored.
    ///
    /// Call it after the peer has reported [`ReceiveError::Missing`], and after a reconnection.
    #[inline]
    pub fn resynchronise(&mut self, peer: usize) {
        if let Some(sent) = self.last_sent.get_mut(peer) {
            *sent = 0;
        }
    }
}

/// Why a message could not be received. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ReceiveError {
    /// The sender's index is not below `N`.
    #[doc(alias = "NoSlot")]
    NoPlace,
    /// As [`ObserveError::Exhausted`].
    Exhausted,
    /// The message has a higher counter for this process than the process itself, which has
    /// therefore lost its state. Create the clock again from the persisted vector.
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

/// The encoding starts with the sender's counter at its previous message, in 8 bytes. Each group of
/// eight processes then has a bitmap of the counters that changed (one byte, least significant bit
/// first), followed by those counters.
impl<const N: usize> Canonical for Delta<N> {
    const LEN_MAX: usize = u64::LEN_MAX + N.div_ceil(8) + Dense::<N>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let mut rest = self.since.put(buffer)?;
        for group in self.changed.counters().chunks(8) {
            let bitmap = group.iter().rev();
            let bitmap = bitmap.fold(0_u8, |bitmap, counter| bitmap << 1 | u8::from(*counter > 0));
            rest = bitmap.put(rest)?;
            for counter in group.iter().filter(|counter| **counter > 0) {
                rest = counter.put(rest)?;
            }
        }
        Ok(rest)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (since, mut rest) = u64::take(bytes)?;
        let mut changed = [0; N];
        for group in changed.chunks_mut(8) {
            let (mut bitmap, after) = u8::take(rest)?;
            rest = after;
            for counter in group {
                if bitmap & 1 > 0 {
                    (*counter, rest) = u64::take(rest)?;
                    // A zero counter is encoded by a clear bit, and has no second encoding.
                    if *counter == 0 {
                        return Err(DecodeError::NotCanonical);
                    }
                }
                bitmap >>= 1;
            }
            // A bit that is left over stands for a process beyond `N`.
            if bitmap > 0 {
                return Err(DecodeError::NotCanonical);
            }
        }
        let changed = Dense::from_counters(changed);
        Ok((Self { since, changed }, rest))
    }
}
