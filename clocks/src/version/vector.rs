//! Version vectors, with one counter per replica.
//!
//! A [`VersionVector`] summarises which updates a copy of a data item includes. An update is
//! identified by a [`Dot`]: the replica that made it, and that replica's counter. The sorted map
//! itself is [`Counters`], which the sparse vector clock uses too.

use core::cmp::Ordering;
use core::fmt;
use core::num::NonZeroU64;

use super::{Dot, Full, RetireError};
use crate::counters::Counters;
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// A version vector: for each of up to `N` replicas, the number of its updates that have been seen
/// `[Parker83]`.
///
/// Each copy of a data item carries one. A replica calls [`increment`](VersionVector::increment)
/// when it updates its copy, and [`merge`](VersionVector::merge) when it has applied another copy's
/// updates. If [`causality`](VersionVector::causality) finds two copies concurrent, they conflict.
///
/// A vector clock has the same shape but also counts receive events, so two processes that have
/// exchanged everything still have different clocks. A version vector counts only updates, so
/// copies with the same updates have equal vectors.
///
/// It takes `N` entries of an id and 8 bytes, plus a length. Lookup is a binary search, and all
/// other operations make one pass.
///
/// ```
/// use clocks::{Causality, version::VersionVector};
///
/// let mut laptop = VersionVector::<_, 4>::new();
/// laptop.increment("laptop")?;
/// let mut phone = laptop.clone();
/// assert_eq!(phone.causality(&laptop), Causality::Equal);
/// phone.increment("phone")?;
/// assert_eq!(phone.causality(&laptop), Causality::After); // no conflict
/// laptop.increment("laptop")?;
/// assert_eq!(phone.causality(&laptop), Causality::Concurrent); // a conflict
/// # Ok::<(), clocks::version::IncrementError>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(
    feature = "serde",
    serde(bound(deserialize = "I: serde::Deserialize<'de> + Copy + Ord"))
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct VersionVector<I, const N: usize> {
    counters: Counters<I, N>,
}

impl<I, const N: usize> VersionVector<I, N> {
    /// Creates a vector that has seen no updates.
    #[inline]
    #[must_use]
    pub const fn new() -> Self {
        Self {
            counters: Counters::new(),
        }
    }
}

impl<I: Copy + Ord, const N: usize> VersionVector<I, N> {
    /// The counter of a replica's last known update, or 0 if there is none.
    #[inline]
    #[must_use]
    pub fn get(&self, id: I) -> u64 {
        self.counters.get(id)
    }

    /// The replicas and their non-zero counters, in order of id.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (I, u64)> + ExactSizeIterator + '_ {
        self.counters.iter()
    }

    /// Whether the update with the id `dot` has been seen.
    #[inline]
    #[must_use]
    pub fn includes(&self, dot: Dot<I>) -> bool {
        dot.counter.get() <= self.get(dot.id)
    }

    /// Records a new update by replica `id`, which must own this copy. Returns the update's id, a
    /// [`Dot`].
    ///
    /// # Errors
    ///
    /// [`IncrementError`]; nothing changed.
    #[inline]
    pub fn increment(&mut self, id: I) -> Result<Dot<I>, IncrementError> {
        let next = self.get(id).checked_add(1).and_then(NonZeroU64::new);
        let counter = next.ok_or(IncrementError::Exhausted)?;
        let dot = Dot { id, counter };
        match self.advance(dot) {
            Ok(()) => Ok(dot),
            Err(Full) => Err(IncrementError::NoPlace),
        }
    }

    /// Marks `dot` and all earlier updates of the same replica as seen.
    ///
    /// # Errors
    ///
    /// [`Full`] if the vector already has `N` other replicas. Nothing changed.
    #[inline]
    pub fn advance(&mut self, dot: Dot<I>) -> Result<(), Full> {
        self.counters.raise(dot.id, dot.counter.get())
    }

    /// Takes the pointwise maximum with `other`. Merging is commutative and idempotent.
    ///
    /// # Errors
    ///
    /// [`Full`] if the result would have more than `N` replicas. Nothing changed.
    #[inline]
    pub fn merge(&mut self, other: &Self) -> Result<(), Full> {
        self.counters.merge(&other.counters)
    }

    /// Whether one vector includes all updates of the other, or they are concurrent.
    #[inline]
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        self.counters.causality(&other.counters)
    }

    /// Frees the entry of a replica that has made its `last` update.
    ///
    /// The [module documentation](super) says when this is safe. If it is done too early, old
    /// updates reappear as new ones.
    ///
    /// # Errors
    ///
    /// [`RetireError`]; nothing changed.
    pub fn retire(&mut self, last: Dot<I>) -> Result<(), RetireError> {
        match self.get(last.id).cmp(&last.counter.get()) {
            Ordering::Less => return Err(RetireError::Missing),
            Ordering::Greater => return Err(RetireError::NotLast),
            Ordering::Equal => {}
        }
        self.counters.forget(last.id);
        Ok(())
    }
}

impl<I, const N: usize> Default for VersionVector<I, N> {
    fn default() -> Self {
        Self::new()
    }
}

/// The partial order of [`VersionVector::causality`]: `None` for concurrent vectors.
impl<I: Copy + Ord, const N: usize> PartialOrd for VersionVector<I, N> {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.causality(other).ordering()
    }
}

/// The number of entries in 2 bytes, then each id and its counter, in order of id. `N` is not
/// encoded, so a larger type can decode the bytes of a smaller one.
impl<I: Canonical + Copy + Ord, const N: usize> Canonical for VersionVector<I, N> {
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

/// Why a replica could not record an update. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum IncrementError {
    /// No slot is free, because updates of `N` other replicas are known. Retire replicas that are
    /// gone, or use a larger `N`.
    #[doc(alias = "NoSlot")]
    NoPlace,
    /// The replica's counter has reached `u64::MAX`, possibly through a forged vector. Continue
    /// with a new [`Incarnation`](super::Incarnation).
    Exhausted,
}

impl fmt::Display for IncrementError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPlace => {
                "the version vector is full; retire a replica or increase its capacity"
            }
            Self::Exhausted => "the counter of this replica is exhausted; use a new incarnation",
        })
    }
}

impl core::error::Error for IncrementError {}
