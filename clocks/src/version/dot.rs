//! The identifiers of updates and of replica incarnations.
//!
//! A [`Dot`] names one update by its replica and that replica's counter, as in the literature on
//! dotted version vectors. It stays unique only while the replica never counts from 1 again, so a
//! replica that may lose its state uses an [`Incarnation`] as its id.

use core::num::NonZeroU64;

use crate::{BufferTooSmall, Canonical, DecodeError};

/// The identifier of an update: the replica that made it and that replica's counter, which starts
/// at 1.
///
/// Dots are ordered by replica, then by counter. That order is total and unrelated to causality.
///
/// A dot takes an id and 8 bytes, in memory and on the wire. An `Option<Dot>` has the same size.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Dot<I> {
    /// The replica that made the update.
    pub id: I,
    /// The update's sequence number at that replica.
    pub counter: NonZeroU64,
}

/// The encoding is the id, then the counter. It preserves the order of dots if that of `I`
/// preserves the order of ids.
impl<I: Canonical> Canonical for Dot<I> {
    const LEN_MAX: usize = I::LEN_MAX + u64::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.counter.get().put(self.id.put(buffer)?)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (id, rest) = I::take(bytes)?;
        let (counter, rest) = u64::take(rest)?;
        let counter = NonZeroU64::new(counter).ok_or(DecodeError::NotCanonical)?;
        Ok((Self { id, counter }, rest))
    }
}

/// A replica id with an epoch, for replicas that may lose their state or rejoin.
///
/// A replica that counts from 1 again needs an epoch that it has never used. Keep the epoch in
/// storage that outlives the counters, get it from an authority, or draw it at random.
///
/// ```
/// use clocks::version::{Incarnation, VersionVector};
///
/// let before = Incarnation { id: 7_u16, epoch: 0 };
/// let after = Incarnation { epoch: 1, ..before };
///
/// let mut seen = VersionVector::<_, 4>::new();
/// seen.increment(before)?;
/// let first_since = VersionVector::<_, 4>::new().increment(after)?;
/// assert!(!seen.includes(first_since)); // without the epoch, it would look already seen
/// # Ok::<(), clocks::version::IncrementError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Incarnation<I> {
    /// The replica's permanent id.
    pub id: I,
    /// Distinguishes the incarnations of that replica.
    pub epoch: u32,
}

/// The encoding is the id, then the epoch in 4 bytes.
impl<I: Canonical> Canonical for Incarnation<I> {
    const LEN_MAX: usize = I::LEN_MAX + u32::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.epoch.put(self.id.put(buffer)?)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (id, rest) = I::take(bytes)?;
        let (epoch, rest) = u32::take(rest)?;
        Ok((Self { id, epoch }, rest))
    }
}
