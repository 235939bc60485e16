//! Extends a wrapping 32-bit hardware counter to a 64-bit monotonic clock.
//!
//! At 1 MHz a 32-bit counter wraps after 71 minutes. Counting the wraps is easy, but the obvious
//! conversions to microseconds fail. Converting each difference loses a fraction every time, so a
//! clock that is read often runs slow. Multiplying the total count by a million overflows 64 bits
//! within hours at 1 GHz, and 128-bit division is expensive on microcontrollers.
//!
//! So the clock keeps whole seconds and a remainder in ticks. Both are exact, and the remainder is
//! below 2^32, so its conversion fits in 64 bits. The result is always exactly
//! `total_ticks * 1_000_000 / hertz`, rounded down.
//!
//! An observation takes one 64-bit division, or three if it crosses a whole second.

use core::num::{NonZeroU32, NonZeroU64};

use crate::{Duration, Instant};

const MICROS_PER_SEC: u64 = 1_000_000;

/// Extends a 32-bit counter that wraps to zero after `u32::MAX` to [`Instant`]s that never go back.
///
/// The origin is the zero of the counter before its first observed wrap.
///
/// # Requirements
///
/// - Observe the counter at intervals shorter than [`wrap_period`](Tick32::wrap_period). Each
///   missed wrap sets the clock behind by one period for good. A device that sleeps longer must
///   wake up to observe, or use a slower counter.
/// - Observe values in the order in which they were read. An older value looks like almost a whole
///   period of progress. If an interrupt handler also observes, read and observe in one critical
///   section.
///
/// ```
/// use clocks::{Instant, Tick32};
/// use core::num::NonZeroU32;
///
/// // A low-power oscillator.
/// let mut clock = Tick32::new(NonZeroU32::new(32_768).unwrap());
/// assert_eq!(clock.observe(32_768), Instant::from_micros(1_000_000));
/// assert_eq!(clock.observe(u32::MAX).as_micros(), 131_071_999_969);
/// // Wrapped: one tick later.
/// assert_eq!(clock.observe(0).as_micros(), 131_072_000_000);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Tick32 {
    /// The counter's frequency. It fits in 32 bits, and is widened for the divisions.
    hertz: NonZeroU64,
    /// The last value observed.
    last: u32,
    /// The time of the last observation, rounded down to a whole second.
    whole_seconds: Instant,
    /// Ticks since the last whole second, fewer than `hertz`.
    remainder_ticks: u64,
}

impl Tick32 {
    /// A counter that advances `hertz` times a second and was last zero at the origin.
    #[inline]
    #[must_use]
    pub const fn new(hertz: NonZeroU32) -> Self {
        // `From` is not const. The widened value is never zero, so the fallback is unreachable.
        let hertz = match NonZeroU64::new(hertz.get() as u64) {
            Some(hertz) => hertz,
            None => NonZeroU64::MIN,
        };
        Self {
            hertz,
            last: 0,
            whole_seconds: Instant::ZERO,
            remainder_ticks: 0,
        }
    }

    /// Converts the counter reading `ticks` to an instant. The results never decrease.
    pub fn observe(&mut self, ticks: u32) -> Instant {
        // This cannot overflow: `remainder_ticks` is below 2^33 after the addition, and below 2^32
        // again when it is multiplied by a million, which gives less than 2^52.
        self.remainder_ticks = self
            .remainder_ticks
            .wrapping_add(u64::from(ticks.wrapping_sub(self.last)));
        self.last = ticks;

        // Move whole seconds out of the remainder. The check saves two divisions if there are none.
        if self.remainder_ticks >= self.hertz.get() {
            self.whole_seconds = self
                .whole_seconds
                .saturating_add(Duration::from_secs(self.remainder_ticks / self.hertz));
            self.remainder_ticks %= self.hertz;
        }

        self.whole_seconds.saturating_add(Duration::from_micros(
            self.remainder_ticks.wrapping_mul(MICROS_PER_SEC) / self.hertz,
        ))
    }

    /// The time that the counter takes to wrap, rounded down to a microsecond. Observations must be
    /// less than this apart.
    #[inline]
    #[must_use]
    pub const fn wrap_period(&self) -> Duration {
        Duration::from_micros((1 << 32) * MICROS_PER_SEC).saturating_div(self.hertz.get())
    }
}
