//! Many times for the price of one.

use core::fmt;
use core::iter::FusedIterator;
use core::num::NonZeroU32;

use super::{TickError, Time};

/// Consecutive times that a clock gave away at once, the earliest first. Nobody else gets them.
///
/// They are times of the moment of the call. Stamp with them what was known then, such as the entries of a batch, however
/// long that takes. What depends on a message that was observed later needs a later time: drop the rest of the run.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "the times are taken whether they are used or not"]
pub struct Run<const LOGICAL: u32 = 12> {
    /// The last one handed out, or what is before the first.
    before: u64,
    left: u32,
}

impl<const LOGICAL: u32> Run<LOGICAL> {
    /// The `count` times of which `last` is the last. It is no less than `count`, since no clock gives time zero.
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
    /// A run of this length reaches further ahead than [`Limits::mint_ahead`](super::Limits::mint_ahead) at any time. Ask
    /// for less.
    TooLong,
    /// The run cannot be had now.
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
