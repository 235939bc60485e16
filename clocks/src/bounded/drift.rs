//! The bound on an oscillator's frequency error.
//!
//! Between two synchronisations, a clock's error grows with the elapsed time. [`Drift::growth`]
//! computes by how much. The crate uses no floats, so the rate is a fixed-point number with 32
//! fractional bits, and every rounding makes the error larger.

use crate::Duration;

/// A drift of 50 %. At or above this, the error is treated as unbounded.
const PPB_UNBOUNDED: u32 = 500_000_000;

/// The maximum rate error of a local clock, as given in the oscillator's data sheet.
///
/// A crystal stays within 20 to 100 ppm over its lifetime and temperature range, and an RC
/// oscillator within 1 to 5 %. If in doubt, declare more: a wider interval only costs waiting,
/// whereas too small a bound invalidates every interval.
///
/// ```
/// use clocks::{Duration, bounded::Drift};
///
/// const CRYSTAL: Drift = Drift::from_ppb(50_000);
/// assert_eq!(CRYSTAL.growth(Duration::from_secs(60)), Duration::from_micros(3_001));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(from = "u32", into = "u32"))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Drift {
    /// The declared drift, in parts per billion.
    ppb: u32,
    /// The maximum error per unit of local time, in units of 2^-32, rounded up.
    rate: u32,
}

impl Drift {
    /// A drift in parts per billion, or nanoseconds per second. 1 ppm is 1,000 ppb.
    ///
    /// At 500,000,000 ppb (50 %) or more, the error counts as unbounded, and
    /// [`growth`](Drift::growth) returns the maximum duration.
    #[must_use]
    pub const fn from_ppb(ppb: u32) -> Self {
        if ppb >= PPB_UNBOUNDED {
            return Self {
                ppb,
                rate: u32::MAX,
            };
        }
        // A clock that is slow by the fraction `p` counts `1 - p` per unit of true time. So its
        // error per unit of local time is `p / (1 - p)`.
        let slowest_speed = 1_000_000_000 - ppb;
        let rate = ((ppb as u64) << 32).div_ceil(slowest_speed as u64);
        Self {
            ppb,
            // The ratio is below 1 because p is below 1/2, so it fits in 32 bits.
            rate: low_32_bits(rate),
        }
    }

    /// The declared drift in parts per billion.
    #[inline]
    #[must_use]
    pub const fn as_ppb(self) -> u32 {
        self.ppb
    }

    /// The maximum error that accumulates while the local clock counts `elapsed`, rounded up.
    #[inline]
    #[must_use]
    pub const fn growth(self, elapsed: Duration) -> Duration {
        let elapsed = elapsed.as_micros();
        if self.ppb >= PPB_UNBOUNDED && elapsed > 0 {
            return Duration::MAX;
        }
        // Compute `elapsed * rate / 2^32` separately for the two halves of `elapsed`. Products of
        // 32-bit factors cannot overflow, and a microcontroller computes them in hardware.
        let rate = self.rate as u64;
        let high = (elapsed >> 32) * rate;
        let low = (low_32_bits(elapsed) as u64 * rate).div_ceil(1 << 32);
        Duration::from_micros(high + low)
    }

    /// The shortest local duration that guarantees more than `duration` of true time, or `None` if
    /// there is none.
    pub(super) const fn local_duration_exceeding(self, duration: Duration) -> Option<Duration> {
        if self.ppb >= PPB_UNBOUNDED {
            return None;
        }
        // A local duration x is at least x * min_speed / 2^32 of true time. Solving for x needs up
        // to 96 bits, so use long division in two steps.
        let min_speed = (1 << 32) - self.rate as u64;
        let Some(target) = duration.as_micros().checked_add(1) else {
            return None;
        };
        let quotient = target / min_speed;
        let remainder = target % min_speed;
        // The quotient becomes the high half of the result, so it must fit in 32 bits.
        if quotient >> 32 != 0 {
            return None;
        }
        match (quotient << 32).checked_add((remainder << 32).div_ceil(min_speed)) {
            Some(micros) => Some(Duration::from_micros(micros)),
            None => None,
        }
    }
}

/// Truncates `number` without an `as` cast, which the crate's lints deny.
const fn low_32_bits(number: u64) -> u32 {
    let [.., a, b, c, d] = number.to_be_bytes();
    u32::from_be_bytes([a, b, c, d])
}

impl From<u32> for Drift {
    #[inline]
    fn from(ppb: u32) -> Self {
        Self::from_ppb(ppb)
    }
}

impl From<Drift> for u32 {
    #[inline]
    fn from(drift: Drift) -> Self {
        drift.ppb
    }
}
