//! The vector clock as an array of counters.
//!
//! [`Dense`] is the textbook vector clock, for a fixed group of processes that are numbered from 0.
//! The differential clock and the matrix clock are built on it. For processes that join over time,
//! use [`Sparse`](super::Sparse).

use core::cmp::Ordering;

use super::{ObserveError, TickError};
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// The number of counters compared between checks for an early exit. More frequent checks cost more
/// than they save.
const CHUNK: usize = 8;

/// A vector clock for processes numbered `0..N`. A copy of the clock is an event's timestamp.
///
/// A process calls [`tick`](Dense::tick) for each local event, sends a copy with each message, and
/// calls [`observe`](Dense::observe) for each message received. The encoding depends on `N`, so all
/// processes must agree on it. Unused slots stay zero.
///
/// It takes `8 * N` bytes in memory and on the wire, and all operations are linear in `N`.
///
/// ```
/// use clocks::{Causality, vector::Dense};
///
/// let (mut alice, mut bob) = (Dense::<3>::new(), Dense::<3>::new());
/// alice.tick(0)?; // she sends a message
/// let message = alice.clone();
/// bob.tick(1)?; // he does something before it arrives
/// assert_eq!(bob.causality(&message), Causality::Concurrent);
/// bob.observe(1, &message)?;
/// assert_eq!(message.causality(&bob), Causality::Before);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias("VectorClock", "VClock"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Dense<const N: usize> {
    #[cfg_attr(feature = "serde", serde(with = "crate::array"))]
    pub(super) counters: [u64; N],
}

impl<const N: usize> Dense<N> {
    /// Creates a clock that has seen no events.
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        Self { counters: [0; N] }
    }

    /// Creates a clock from its counters, for example those persisted before a restart.
    #[inline]
    #[must_use]
    pub const fn from_counters(counters: [u64; N]) -> Self {
        Self { counters }
    }

    /// The counters, by process index.
    #[inline]
    #[must_use]
    pub const fn counters(&self) -> &[u64; N] {
        &self.counters
    }

    /// The counter of `process`, or `None` if `process >= N`.
    #[inline]
    #[must_use]
    pub fn get(&self, process: usize) -> Option<u64> {
        self.counters.get(process).copied()
    }

    /// Records a local or send event of `process`.
    ///
    /// # Errors
    ///
    /// [`TickError`]; nothing changed.
    #[inline]
    pub fn tick(&mut self, process: usize) -> Result<(), TickError> {
        let counter = self.counters.get_mut(process).ok_or(TickError::NoPlace)?;
        *counter = counter.checked_add(1).ok_or(TickError::Exhausted)?;
        Ok(())
    }

    /// Merges a message's timestamp, and records the receive event of `process`.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    #[inline]
    pub fn observe(&mut self, process: usize, message: &Self) -> Result<(), ObserveError> {
        let next = self.counter_after_receive(process, message)?;
        self.merge(message);
        if let Some(counter) = self.counters.get_mut(process) {
            *counter = next;
        }
        Ok(())
    }

    /// Returns the counter that `process` will have after receiving `message`. It changes nothing,
    /// so callers use it to check for errors before they merge.
    #[inline]
    pub(super) fn counter_after_receive(
        &self,
        process: usize,
        message: &Self,
    ) -> Result<u64, ObserveError> {
        let known = self.get(process).ok_or(ObserveError::NoPlace)?;
        if message.get(process) > Some(known) {
            // The sender has seen more events of this process than the process itself remembers.
            return Err(ObserveError::Forgotten);
        }
        known.checked_add(1).ok_or(ObserveError::Exhausted)
    }

    /// Takes the pointwise maximum with `other`, without recording an event. Merging is commutative
    /// and idempotent.
    #[inline]
    pub fn merge(&mut self, other: &Self) {
        // This is branch-free, because which side is greater is unpredictable.
        for (own, theirs) in self.counters.iter_mut().zip(&other.counters) {
            *own = (*own).max(*theirs);
        }
    }

    /// The happens-before relation between the events of these two timestamps.
    #[inline]
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        let (chunks, rest) = self.counters.as_chunks::<CHUNK>();
        let (other_chunks, other_rest) = other.counters.as_chunks::<CHUNK>();

        let mut self_is_ahead = false;
        let mut other_is_ahead = false;
        for (own, theirs) in chunks.iter().zip(other_chunks) {
            compare(own, theirs, &mut self_is_ahead, &mut other_is_ahead);
            // Once each side is ahead somewhere, the remaining counters cannot change the result.
            if self_is_ahead & other_is_ahead {
                return Causality::Concurrent;
            }
        }
        compare(rest, other_rest, &mut self_is_ahead, &mut other_is_ahead);
        Causality::from_news(self_is_ahead, other_is_ahead)
    }
}

/// Sets the flag of each side that has a greater counter, without branching.
#[inline]
fn compare(own: &[u64], theirs: &[u64], own_is_ahead: &mut bool, theirs_is_ahead: &mut bool) {
    for (own, theirs) in own.iter().zip(theirs) {
        *own_is_ahead |= own > theirs;
        *theirs_is_ahead |= own < theirs;
    }
}

impl<const N: usize> Default for Dense<N> {
    fn default() -> Self {
        Self::new()
    }
}

/// The partial order of [`Dense::causality`]: `None` for concurrent events.
impl<const N: usize> PartialOrd for Dense<N> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.causality(other).ordering()
    }
}

/// The counters in index order, 8 bytes each. The byte order does not reflect causality, which is
/// only a partial order.
impl<const N: usize> Canonical for Dense<N> {
    const LEN_MAX: usize = N * u64::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let (encoded, rest) = buffer
            .split_at_mut_checked(Self::LEN_MAX)
            .ok_or(BufferTooSmall)?;
        for (field, counter) in encoded.as_chunks_mut().0.iter_mut().zip(&self.counters) {
            *field = counter.to_be_bytes();
        }
        Ok(rest)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (encoded, rest) = bytes
            .split_at_checked(Self::LEN_MAX)
            .ok_or(DecodeError::TooShort)?;
        let mut clock = Self::new();
        for (counter, field) in clock.counters.iter_mut().zip(encoded.as_chunks().0) {
            *counter = u64::from_be_bytes(*field);
        }
        Ok((clock, rest))
    }
}
