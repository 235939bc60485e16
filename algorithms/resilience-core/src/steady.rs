//! A clock filter that lets a token bucket, a circuit breaker or a bulkhead recover from a wrong
//! clock reading.
//!
//! A bucket, a breaker and a bulkhead store the times at which their waits end. After one reading a
//! day ahead they would refuse for a day, and in 8 bytes they have no room to notice that.
//!
//! One [`SteadyClock`] reads the clock for all of them, and gives them *steady time*. When
//! [`Latest`] finds that the clock was corrected, steady time continues from where it was. So they
//! never see time go back, and their stored times stay valid, however many of them there are.
//!
//! # Bounds
//!
//! A steady clock takes 24 bytes, and calls take constant time. A jump ahead looks like a pause: it
//! ends the waits and the deadlines that it passes, and refills a bucket once. It counts as 407
//! days at most, so that no reading uses up the range of 142 years that a breaker or a bulkhead can
//! store.

use clocks::{Duration, Instant, Latest, Reading};

/// The most by which one reading advances steady time: 407 days.
const STEP_MAX: Duration = Duration::from_micros(1 << 45);

/// Turns clock readings into a time that never runs back and does not stop after a wrong reading.
///
/// Pass its time to every [`Bucket`](crate::Bucket), [`Breaker`](crate::Breaker),
/// [`Bulkhead`](crate::Bulkhead) and [`Liveness`](crate::health::Liveness), and make deadlines from
/// it. Do not compare it with the clock: to wait until a steady time, sleep for its difference from
/// the current steady time. A [`Client`](crate::Client) has its own.
///
/// ```
/// use resilience_core::{Bucket, Instant, Rate, SteadyClock};
///
/// const RATE: Rate = Rate::per_second(1, 1);
/// let (mut clock, mut bucket) = (SteadyClock::new(), Bucket::new());
/// let granted = [1, 86_400, 2, 3, 4].map(|second: u64| {
///     let now = clock.observe(Instant::from_micros(second * 1_000_000));
///     bucket.take(now, 1, &RATE).is_ok()
/// });
/// // Two readings show that the clock was corrected, and the bucket fills again from there.
/// assert_eq!(granted, [true, true, false, false, true]);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct SteadyClock {
    /// The latest reading of the caller's clock.
    pub(crate) latest: Latest,
    /// The steady time at the latest reading.
    pub(crate) now: Instant,
}

impl SteadyClock {
    /// Starts at [`Instant::ZERO`].
    #[must_use]
    pub const fn new() -> Self {
        Self {
            latest: Latest::new(Instant::ZERO),
            now: Instant::ZERO,
        }
    }

    /// Takes a reading of the clock, and returns the steady time.
    pub fn observe(&mut self, reading: Instant) -> Instant {
        let before = self.latest.now().as_micros();
        if self.latest.observe(reading) == Reading::Current {
            // A current reading is not before the latest one, so this cannot wrap.
            let step = Duration::from_micros(reading.as_micros().wrapping_sub(before));
            self.now = self.now.saturating_add(step.min(STEP_MAX));
        }
        self.now
    }
}
