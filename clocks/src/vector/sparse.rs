//! A counter for each identifier that has been heard of.

use core::cmp::Ordering;

use super::{Full, ObserveError, TickError};
use crate::counters::Counters;
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// A vector clock for up to `N` processes that are known by identifiers, and the stamp of an event: both are the same.
///
/// A process takes room from its first event on, and keeps it: to forget one would make related events look concurrent.
/// Clocks of different processes need not have met the same ones; who is missing has had no events.
///
/// `N` entries of an identifier and 8 bytes, and a length. On the wire only those that are used. Looking up a counter
/// is a binary search, everything else is linear.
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
    /// Before any event.
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        Self {
            counters: Counters::new(),
        }
    }
}

impl<I: Copy + Ord, const N: usize> Sparse<I, N> {
    /// How many events of `process` are known here.
    #[inline]
    #[must_use]
    pub fn get(&self, process: I) -> u64 {
        self.counters.get(process)
    }

    /// The processes that have had events, in their order, and how many of each are known.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (I, u64)> + ExactSizeIterator + '_ {
        self.counters.iter()
    }

    /// Counts an event of `process`: something happens there, or a message leaves it.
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

    /// Counts the arrival of a message at `process`, which is an event as well, and takes over what the message knows.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    #[inline]
    pub fn observe(&mut self, process: I, message: &Self) -> Result<(), ObserveError> {
        let known = self.get(process);
        if message.get(process) > known {
            return Err(ObserveError::Forgotten);
        }
        let next = known.checked_add(1).ok_or(ObserveError::Exhausted)?;
        // The first event of the receiver needs a place beside those that the message brings.
        if known == 0 && self.counters.len_merged(&message.counters) >= N {
            return Err(ObserveError::NoPlace);
        }
        let merged = self.counters.merge(&message.counters);
        merged
            .and_then(|()| self.counters.raise(process, next))
            .map_err(|Full| ObserveError::NoPlace)
    }

    /// Takes over what `other` knows, without counting an event. The order of merges does not matter, nor do repeats.
    ///
    /// # Errors
    ///
    /// [`Full`]: the two know more than `N` processes between them. Nothing changed.
    #[inline]
    pub fn merge(&mut self, other: &Self) -> Result<(), Full> {
        self.counters.merge(&other.counters)
    }

    /// How the events of these two stamps are related.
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

/// [`Sparse::causality`] as an order in part: `None` for concurrent events.
impl<I: Copy + Ord, const N: usize> PartialOrd for Sparse<I, N> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.causality(other).ordering()
    }
}

/// The number of processes in 2 bytes, then each in order: identifier and counter.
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
