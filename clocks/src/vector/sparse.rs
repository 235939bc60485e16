//! The vector clock as a map from process id to counter.
//!
//! Unlike [`Dense`](super::Dense), it needs no agreed numbering, so processes can join at any time.
//! The sorted map itself is [`Counters`], which version vectors use too.

use core::cmp::Ordering;

use super::{Full, ObserveError, TickError};
use crate::counters::Counters;
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// A vector clock for up to `N` processes with arbitrary ids. A copy of the clock is an event's
/// timestamp.
///
/// A process gets an entry with its first event. Entries are never removed, because that would make
/// ordered events look concurrent. Two clocks need not have the same entries, and a missing one
/// counts as zero.
///
/// It takes `N` entries of an id and 8 bytes, plus a length. Only the entries in use are encoded.
/// Lookup is a binary search, and all other operations are linear.
///
/// ```
/// use clocks::{Causality, vector::Sparse};
///
/// let (mut alice, mut bob) = (Sparse::<_, 8>::new(), Sparse::new());
/// alice.tick("alice")?; // she sends a message
/// let message = alice.clone();
/// bob.observe("bob", &message)?;
/// assert_eq!(message.causality(&bob), Causality::Before);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias("VectorClock", "VClock"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(
    feature = "serde",
    serde(bound(deserialize = "I: serde::Deserialize<'de> + Copy + Ord"))
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Sparse<I, const N: usize> {
    counters: Counters<I, N>,
}

impl<I, const N: usize> Sparse<I, N> {
    /// Creates a clock that has seen no events.
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        Self {
            counters: Counters::new(),
        }
    }
}

impl<I: Copy + Ord, const N: usize> Sparse<I, N> {
    /// Creates a clock from processes and their counters, in any order. It is the inverse of
    /// [`iter`](Self::iter). A process that is listed twice gets its larger counter.
    ///
    /// It takes quadratic time in the number of processes.
    ///
    /// ```
    /// use clocks::vector::{Full, Sparse};
    ///
    /// let pairs = [("bob", 2), ("alice", 1), ("bob", 1), ("carol", 0)];
    /// let clock = Sparse::<_, 2>::from_pairs(pairs)?;
    /// assert!(clock.iter().eq([("alice", 1), ("bob", 2)]));
    /// assert_eq!(Sparse::<_, 1>::from_pairs(pairs), Err(Full));
    /// # Ok::<(), Full>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Full`] if more than `N` processes have a counter above zero.
    pub fn from_pairs(pairs: impl IntoIterator<Item = (I, u64)>) -> Result<Self, Full> {
        let mut clock = Self::new();
        for (process, counter) in pairs {
            clock.counters.raise(process, counter)?;
        }
        Ok(clock)
    }

    /// The counter of `process`, which is 0 if it has no entry.
    #[inline]
    #[must_use]
    pub fn get(&self, process: I) -> u64 {
        self.counters.get(process)
    }

    /// The processes and their non-zero counters, in order of id.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (I, u64)> + ExactSizeIterator + '_ {
        self.counters.iter()
    }

    /// Records a local or send event of `process`.
    ///
    /// # Errors
    ///
    /// [`TickError`]; nothing changed.
    #[inline]
    pub fn tick(&mut self, process: I) -> Result<(), TickError> {
        let next = self.get(process).checked_add(1);
        let next = next.ok_or(TickError::Exhausted)?;
        self.counters
            .raise(process, next)
            .map_err(|Full| TickError::NoPlace)
    }

    /// Merges a message's timestamp, and records the receive event of `process`.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    #[inline]
    pub fn observe(&mut self, process: I, message: &Self) -> Result<(), ObserveError> {
        let known = self.get(process);
        if message.get(process) > known {
            // The sender has seen more events of this process than the process itself remembers.
            return Err(ObserveError::Forgotten);
        }
        let next = known.checked_add(1).ok_or(ObserveError::Exhausted)?;

        // The receiver's first event needs a slot in addition to those of the message. Check that
        // now, because `raise` must not fail after the merge has changed the clock.
        if known == 0 && self.counters.len_merged(&message.counters) >= N {
            return Err(ObserveError::NoPlace);
        }
        let merged = self.counters.merge(&message.counters);
        merged
            .and_then(|()| self.counters.raise(process, next))
            .map_err(|Full| ObserveError::NoPlace)
    }

    /// Takes the pointwise maximum with `other`, without recording an event. Merging is commutative
    /// and idempotent.
    ///
    /// # Errors
    ///
    /// [`Full`] if the result would have more than `N` processes. Nothing changed.
    #[inline]
    pub fn merge(&mut self, other: &Self) -> Result<(), Full> {
        self.counters.merge(&other.counters)
    }

    /// The happens-before relation between the events of these two timestamps.
    #[inline]
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        self.counters.causality(&other.counters)
    }
}

impl<I, const N: usize> Default for Sparse<I, N> {
    fn default() -> Self {
        Self::new()
    }
}

/// The partial order of [`Sparse::causality`]: `None` for concurrent events.
impl<I: Copy + Ord, const N: usize> PartialOrd for Sparse<I, N> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.causality(other).ordering()
    }
}

/// The number of entries in 2 bytes, then each id and its counter, in order of id.
impl<I: Canonical + Copy + Ord, const N: usize> Canonical for Sparse<I, N> {
    const LEN_MAX: usize = Counters::<I, N>::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.counters.put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (counters, rest) = Canonical::take(bytes)?;
        Ok((Self { counters }, rest))
    }
}
