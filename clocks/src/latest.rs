//! The latest time that a state machine has seen, and recovery from a wrong clock reading.
//!
//! A state machine's time never goes back: a reading before the latest one is treated as equal to
//! it, so that no lease or timeout ends early. With only that rule, one reading far in the future
//! would stop every timer until that time is reached.
//!
//! So there is one exception. If two readings in a row are more than [`Latest::FAR`] behind, and
//! the second is later than the first, the clock is taken to have been corrected. Time then
//! continues from the second reading. A single low reading changes nothing, however many calls it
//! is passed to.
//!
//! Limits: a wrong reading that is at most [`Latest::FAR`] ahead is never corrected, so timers stop
//! until the clock reaches it. A reading far ahead looks like a long pause, so the timers that it
//! expires stay expired. Leases are therefore safe only while clocks stay within their declared
//! drift.

use crate::{Duration, Instant};

/// The latest reading of a monotonic clock. It recovers from a reading far in the future.
///
/// ```
/// use clocks::{Duration, Instant, Latest, Reading};
///
/// let at = |seconds: u64| Instant::from_micros(seconds * 1_000_000);
/// let mut latest = Latest::new(at(5));
/// assert_eq!(latest.observe(at(86_405)), Reading::Current); // wrong by a day
/// assert_eq!(latest.observe(at(6)), Reading::Behind);
/// assert_eq!(latest.now(), at(86_405));
///
/// let by = Duration::from_secs(86_398);
/// assert_eq!(latest.observe(at(7)), Reading::Corrected { by });
/// assert_eq!(latest.now(), at(7));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Latest {
    /// The latest time.
    now: Instant,
    /// The previous reading if it was far behind, and otherwise [`Instant::MAX`].
    far_behind: Instant,
}

/// How [`Latest::observe`] classified a reading.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "timers stand still unless a correction is applied to them"]
pub enum Reading {
    /// The reading is at or after the latest time, and replaces it.
    Current,
    /// The reading is before the latest time, which is kept. Do not rely on a lease at this
    /// reading.
    Behind,
    /// The clock was corrected, and the latest time went back to this reading. It is unknown how
    /// much time has really passed: give up the leases that you hold, and restart every wait or
    /// move it back by the same amount.
    Corrected {
        /// How far the latest time went back.
        by: Duration,
    },
}

impl Latest {
    /// A reading further than this behind the latest one indicates a wrong clock, not just a delay.
    pub const FAR: Duration = Duration::from_secs(10);

    /// How soon to read the clock again after a reading that is far behind.
    const RECHECK_DELAY: Duration = Duration::from_millis(1);

    /// Starts at `now`.
    #[inline]
    #[must_use]
    pub const fn new(now: Instant) -> Self {
        Self {
            now,
            far_behind: Instant::MAX,
        }
    }

    /// The latest time, which the state machine should use as the current time.
    #[inline]
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// Records a reading of the clock.
    #[inline]
    pub fn observe(&mut self, now: Instant) -> Reading {
        if now < self.now {
            return self.observe_earlier(now);
        }
        *self = Self::new(now);
        Reading::Current
    }

    /// Handles a reading that is before the latest time.
    #[cold]
    #[inline(never)]
    fn observe_earlier(&mut self, now: Instant) -> Reading {
        // `now < self.now`, so this cannot wrap. A saturating subtraction would compile to more
        // code.
        let by = Duration::from_micros(self.now.as_micros().wrapping_sub(now.as_micros()));
        if by <= Self::FAR {
            // Only a delay, which ends any sequence of readings that are far behind.
            self.far_behind = Instant::MAX;
        } else if now <= self.far_behind {
            // The first reading that is far behind, or one that has not advanced since.
            self.far_behind = now;
        } else {
            // Two advancing readings in a row are far behind, so the latest time was wrong.
            *self = Self::new(now);
            return Reading::Corrected { by };
        }
        Reading::Behind
    }

    /// When to read the clock again, if the last reading was far behind.
    ///
    /// Include this in the state machine's own `poll_timeout`, because its other deadlines may have
    /// been computed from the wrong reading.
    #[inline]
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        // If no reading was far behind, this overflows from `Instant::MAX` and gives `None`.
        self.far_behind.checked_add(Self::RECHECK_DELAY)
    }
}

impl Default for Latest {
    fn default() -> Self {
        Self::new(Instant::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Instant {
        Instant::from_micros(millis * 1_000)
    }

    #[test]
    fn one_low_reading_changes_nothing_however_often_it_is_passed() {
        let mut latest = Latest::new(at(60_000));
        for _ in 0..3 {
            assert_eq!(latest.observe(at(5)), Reading::Behind);
        }
        assert_eq!(latest.poll_timeout(), Some(at(6)));
        assert_eq!(latest.observe(at(60_000)), Reading::Current);
        assert_eq!(latest, Latest::new(at(60_000)));
        assert_eq!(latest.poll_timeout(), None);
    }

    #[test]
    fn readings_at_most_ten_seconds_behind_correct_nothing() {
        let mut latest = Latest::new(at(60_000));
        for millis in [49_999, 50_000, 50_001] {
            assert_eq!(latest.observe(at(millis)), Reading::Behind);
        }
        assert_eq!(latest, Latest::new(at(60_000)));
    }

    #[test]
    fn maximum_instant_is_corrected_too() {
        let mut latest = Latest::default();
        assert_eq!(latest.observe(Instant::MAX), Reading::Current);
        assert_eq!(latest.observe(at(2)), Reading::Behind);
        assert_eq!(latest.observe(at(1)), Reading::Behind);
        let by = Instant::MAX.saturating_since(at(60_000));
        assert_eq!(latest.observe(at(60_000)), Reading::Corrected { by });
        assert_eq!(latest, Latest::new(at(60_000)));
    }
}
