//! Deterministic randomness for timeouts.
//!
//! Members that time out together split the vote and then time out together again. Randomised
//! timeouts break the tie [Ongaro14 §3.4], but only if the members draw different values. A coarse
//! unit, such as whole milliseconds in a short range, makes collisions common, so
//! [`Jitter::between`] draws microseconds.
//!
//! The generator is SplitMix64 `[Steele14]`, with the mixing function and the output of Vigna's
//! reference implementation `splitmix64.c`. Its period is 2^64. It is not cryptographically secure:
//! one output reveals all later ones.
//!
//! The state is 8 bytes. [`next_u64`](Jitter::next_u64) takes constant time, and
//! [`below`](Jitter::below) draws at most 64 numbers, fewer than two on average. Neither divides.

use crate::Duration;

/// The state increment: the odd number nearest to 2^64 divided by the golden ratio.
const GAMMA: u64 = 0x9e37_79b9_7f4a_7c15;

/// The number of draws after which [`Jitter::below`] gives up and accepts a negligible bias.
const DRAWS_MAX: u32 = 64;

/// A seeded random number generator whose output is the same on every target and in every release.
///
/// Use a different seed for each member and each restart, so that members do not run in lockstep.
/// Consecutive seeds such as `1`, `2` and `3` are fine.
///
/// The type is not `Copy`, because an accidental copy would draw the same numbers again.
///
/// ```
/// use clocks::{Duration, Jitter};
///
/// let mut jitter = Jitter::new(42);
/// let timeout = jitter.between(Duration::from_millis(150), Duration::from_millis(300));
/// assert!(timeout >= Duration::from_millis(150) && timeout < Duration::from_millis(300));
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Jitter {
    state: u64,
}

impl Jitter {
    /// Creates a generator. Any seed is fine, including zero.
    #[inline]
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { state: seed }
    }

    /// The next number, uniform over all of `u64`.
    // On a microcontroller, a call takes less flash than a copy at each use.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub const fn next_u64(&mut self) -> u64 {
        self.state = self.state.wrapping_add(GAMMA);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A uniform number in `0..bound`. Returns 0 without drawing if `bound` is 0 or 1.
    ///
    /// This is rejection sampling on as many bits as `bound - 1` has, so fewer than half of the
    /// draws are rejected. After 64 rejections in a row, which has a probability below 2^-64, it
    /// returns the last draw minus `bound`.
    #[inline]
    pub const fn below(&mut self, bound: u64) -> u64 {
        self.below_with_draw_limit(bound, DRAWS_MAX)
    }

    /// A uniform duration in `min..max`, in microsecond steps. Returns `min` without drawing if the
    /// range has at most one value.
    #[inline]
    pub const fn between(&mut self, min: Duration, max: Duration) -> Duration {
        let width = max.saturating_sub(min);
        min.saturating_add(Duration::from_micros(self.below(width.as_micros())))
    }

    /// [`below`](Jitter::below) with the limit as a parameter, so that a test can reach it.
    const fn below_with_draw_limit(&mut self, bound: u64, draws_max: u32) -> u64 {
        if bound <= 1 {
            return 0;
        }
        // The smallest mask of low bits that covers `bound - 1`.
        let mask = u64::MAX >> (bound - 1).leading_zeros();
        let mut drawn = self.next_u64() & mask;
        let mut draws = 1;
        while drawn >= bound && draws < draws_max {
            drawn = self.next_u64() & mask;
            draws += 1;
        }
        // The mask is less than twice the bound, so one subtraction is enough.
        if drawn >= bound { drawn - bound } else { drawn }
    }
}

#[cfg(test)]
mod tests {
    use super::Jitter;

    /// 64 rejections in a row never occur in practice, so this test allows only one draw.
    #[test]
    fn last_draw_is_folded_into_the_range() {
        for bound in [2, 3, 5, 9, 1_000, (1 << 63) + 1, u64::MAX] {
            for seed in 0..1_000 {
                let mut jitter = Jitter::new(seed);
                assert!(jitter.below_with_draw_limit(bound, 1) < bound);
                let mut drawn_once = Jitter::new(seed);
                drawn_once.next_u64();
                assert_eq!(jitter, drawn_once);
            }
        }
    }

    #[test]
    fn draws_end_at_the_first_in_range_or_at_the_limit() {
        for seed in 0..200 {
            let mut free = Jitter::new(seed);
            let draws = [(); 3].map(|()| free.next_u64() % 8);
            let in_range = draws.into_iter().find(|drawn| *drawn < 5);
            let expected = in_range.unwrap_or(draws[2] % 5);
            assert_eq!(Jitter::new(seed).below_with_draw_limit(5, 3), expected);
        }
    }
}
