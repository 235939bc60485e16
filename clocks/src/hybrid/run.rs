//! A run: a batch of consecutive timestamps that are reserved in one call.
//!
//! `tick_run` of a hybrid logical clock advances the clock by a whole batch at once, and returns a
//! [`Run`] that yields the timestamps. `LOGICAL` is the number of bits in a timestamp's logical
//! counter; see [`Time`].

use core::fmt;
use core::iter::FusedIterator;
use core::num::NonZeroU32;

use super::{TickError, Time};

/// An iterator over consecutive timestamps that were reserved together, in increasing order.
///
/// They are later than everything that the clock had observed when they were reserved. Use them for
/// events that were known at that point, such as the entries of a batch. They do not expire. An
/// event that depends on a message observed later needs a new timestamp, so drop the rest of the
/// run.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "the times are taken whether they are used or not"]
pub struct Run<const LOGICAL: u32 = 12> {
    /// The bits of the next timestamp, minus one.
    previous: u64,
    remaining: u32,
}

impl<const LOGICAL: u32> Run<LOGICAL> {
    /// The `count` timestamps that end at `last`. `last >= count`, because no clock issues zero.
    #[inline]
    pub(crate) const fn ending_at(last: Time<LOGICAL>, count: NonZeroU32) -> Self {
        let remaining = count.get();
        Self {
            previous: last.bits().saturating_sub(remaining as u64),
            remaining,
        }
    }
}

impl<const LOGICAL: u32> Iterator for Run<LOGICAL> {
    type Item = Time<LOGICAL>;

    #[inline]
    fn next(&mut self) -> Option<Time<LOGICAL>> {
        self.remaining = self.remaining.checked_sub(1)?;
        self.previous = self.previous.saturating_add(1);
        Some(Time::from_bits(self.previous))
    }

    #[inline]
    fn size_hint(&self) -> (usize, Option<usize>) {
        let remaining = usize::try_from(self.remaining).unwrap_or(usize::MAX);
        (remaining, Some(remaining))
    }
}

impl<const LOGICAL: u32> ExactSizeIterator for Run<LOGICAL> {}

impl<const LOGICAL: u32> FusedIterator for Run<LOGICAL> {}

/// Why no run was reserved. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RunError {
    /// A run of this length would always end further ahead of the physical clock than
    /// [`Limits::mint_ahead`](super::Limits::mint_ahead) allows. Request a shorter one.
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
            Self::TooLong => f.write_str(
                "the run of timestamps would exceed `mint_ahead`; request a shorter one",
            ),
            Self::Tick(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for RunError {}
