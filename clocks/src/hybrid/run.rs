//! A batch of timestamps reserved in one call.

use core::fmt;
use core::iter::FusedIterator;
use core::num::NonZeroU32;

use super::{TickError, Time};

/// An iterator over consecutive timestamps that were reserved together, in increasing order.
///
/// They reflect what the clock had observed when they were reserved. Use them for events known at
/// that point, such as the entries of a batch, however long that takes. An event that depends on a
/// message observed later needs a new timestamp, so drop the rest of the run.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "the times are taken whether they are used or not"]
pub struct Run<const LOGICAL: u32 = 12> {
    /// The predecessor of the next timestamp.
    before: u64,
    left: u32,
}

impl<const LOGICAL: u32> Run<LOGICAL> {
    /// The `count` timestamps that end at `last`. `last >= count`, because no clock issues zero.
    #[inline]
    pub(crate) const fn ending_at(last: Time<LOGICAL>, count: NonZeroU32) -> Self {
        let left = count.get();
        Self {
            before: last.bits().saturating_sub(left as u64),
            left,
        }
    }
}

impl<const LOGICAL: u32> Iterator for Run<LOGICAL> {
    type Item = Time<LOGICAL>;

    #[inline]
    fn next(&mut self) -> Option<Time<LOGICAL>> {
        self.left = self.left.checked_sub(1)?;
        self.before = self.before.saturating_add(1);
        Some(Time::from_bits(self.before))
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = usize::try_from(self.left).unwrap_or(usize::MAX);
        (left, Some(left))
    }
}

impl<const LOGICAL: u32> ExactSizeIterator for Run<LOGICAL> {}

impl<const LOGICAL: u32> FusedIterator for Run<LOGICAL> {}

/// Why no run was reserved. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RunError {
    /// A run of this length always exceeds [`Limits::mint_ahead`](super::Limits::mint_ahead).
    /// Request a shorter one.
    TooLong,
    /// The run cannot be reserved now.
    Tick(TickError),
}

impl From<TickError> for RunError {
    #[inline]
    fn from(error: TickError) -> Self {
        Self::Tick(error)
    }
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong => {
                f.write_str("the run is longer than the clock may ever reach ahead; ask for less")
            }
            Self::Tick(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for RunError {}
