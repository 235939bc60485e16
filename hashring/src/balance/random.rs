//! A seeded pseudorandom number generator, with which the `TwoChoices` policy draws its two nodes.
//!
//! The same seed gives the same picks on every platform, so a run can be replayed.

use crate::bits::{halves, uniform_below};
use crate::hash::{SPLITMIX_INCREMENT, mix64};

/// SplitMix64 `[Steele14]`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Random(u64);

impl Random {
    pub(super) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A uniformly random pair of distinct numbers below `count`, which must be at least 2.
    #[inline]
    pub(super) fn pair(&mut self, count: u32) -> (u32, u32) {
        self.0 = self.0.wrapping_add(SPLITMIX_INCREMENT);
        let (first, second) = halves(mix64(self.0));
        let first = uniform_below(count, first);
        let second = uniform_below(count.saturating_sub(1), second);
        // The second number is drawn from the remaining values, so skip over the first.
        (first, second + u32::from(second >= first))
    }
}
