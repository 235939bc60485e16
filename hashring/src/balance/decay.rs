//! Exponential decay in fixed-point arithmetic.
//!
//! The balancer uses it to fade a node's failure penalty and its latency estimate over time. The
//! crate has no floating-point arithmetic, so that every platform computes the same result.

use core::time::Duration;

use crate::bits::low_64_bits;

/// 1.0, with 32 fractional bits.
const ONE: u64 = 1 << 32;

/// The coefficient `c` in the approximation `2^-x ≈ 1 - x/2 - c * x * (1 - x)` for `x` from 0 to 1.
/// It is 0.1699, with 16 fractional bits.
const CURVATURE: u64 = 11_132;

/// Exponential decay with a given half-life.
///
/// Each whole half-life is a right shift. For the remaining fraction, the curve is approximated by
/// a parabola, with an error below 0.3 %.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct HalfLife {
    /// Half-lives per nanosecond, with 64 fractional bits, so that decaying needs no division.
    rate: u64,
}

impl HalfLife {
    /// With a half-life of zero, any value decays to zero within a few dozen nanoseconds.
    pub(super) const fn new(half_life: Duration) -> Self {
        let nanos = match nanos(half_life) {
            0 => 1,
            nanos => nanos,
        };
        Self {
            rate: u64::MAX / nanos,
        }
    }

    /// The decayed `value` after `elapsed` nanoseconds.
    #[inline]
    pub(super) fn decay(self, value: u64, elapsed: u64) -> u64 {
        // The elapsed half-lives have 64 fractional bits, of which `fraction` keeps the top 16.
        let halvings = u128::from(elapsed) * u128::from(self.rate);
        let whole = halvings >> 64;
        let fraction = low_64_bits(halvings) >> 48;

        // `2^-fraction` with 32 fractional bits, by the approximation given at `CURVATURE`.
        // `fraction << 15` is `x/2` at that scale, and 65,536 is 1.0 with 16 fractional bits.
        let factor = ONE - (fraction << 15) - ((fraction * (65_536 - fraction) * CURVATURE) >> 16);
        // After 64 half-lives every value is 0. The other 32 bits remove the scale of `factor`.
        let shift = low_64_bits(whole.min(64)) + 32;
        low_64_bits((u128::from(value) * u128::from(factor)) >> shift)
    }
}

/// Converts to nanoseconds, saturating at 584 years.
#[inline]
pub(super) const fn nanos(time: Duration) -> u64 {
    time.as_secs()
        .saturating_mul(1_000_000_000)
        .saturating_add(time.subsec_nanos() as u64)
}
