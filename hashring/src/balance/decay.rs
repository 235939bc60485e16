//! Exponential decay in fixed-point arithmetic.

use core::time::Duration;

use crate::bits::low;

/// 1.0, with 32 fractional bits.
const ONE: u64 = 1 << 32;

/// 0.1699 with 16 fractional bits: the coefficient of the parabola that corrects the chord from 1
/// to 1/2, which lies above the decay curve.
const CURVATURE: u64 = 11_132;

/// Exponential decay with a given half-life.
///
/// Whole half-lives are shifts. Within one, the curve is approximated by a parabola, with an error
/// below 0.3 %.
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

    /// What is left of `value` after `elapsed` nanoseconds.
    #[inline]
    pub(super) fn left(self, value: u64, elapsed: u64) -> u64 {
        let halvings = u128::from(elapsed) * u128::from(self.rate);
        let (whole, part) = (halvings >> 64, low(halvings) >> 48);
        let left = ONE - (part << 15) - ((part * (65_536 - part) * CURVATURE) >> 16);
        let shift = low(whole.min(64)) + 32;
        low((u128::from(value) * u128::from(left)) >> shift)
    }
}

/// Converts to nanoseconds, saturating at 584 years.
#[inline]
pub(super) const fn nanos(time: Duration) -> u64 {
    time.as_secs()
        .saturating_mul(1_000_000_000)
        .saturating_add(time.subsec_nanos() as u64)
}
