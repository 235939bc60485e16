//! A clock that excludes pauses of the local process.
//!
//! After a process has been suspended for ten seconds, or has had its interrupts off, all its peers
//! seem to have been silent for that long. Their heartbeats are unread in its own queue, and a
//! detector that checks the clock first would declare them failed.
//!
//! [`Awake`] gives the detectors a *pause-free time* instead. An event loop knows when it asked to
//! be woken. If it wakes much later, it has observed nothing since its last wake-up, so that time
//! is not counted. If it oversleeps twice in a row, time advances to the deadline that it waited
//! for. A loop that is always late therefore still detects failures, only more slowly.
//!
//! A reading far in the future looks like such a pause. When [`Latest`] finds that the clock was
//! corrected, time continues from where it was, so the detectors never see the jump back.
//!
//! # Bounds
//!
//! It takes 40 bytes, and uses only additions and comparisons.

use clocks::{Latest, Reading};

use crate::{Duration, Instant};

/// The deadline assumed for a loop that has none, so that one reading cannot exhaust the time
/// range.
const HORIZON: Instant = Instant::from_micros(1 << 63);

/// A clock that runs only while the local process does, so that failure detectors do not mistake a
/// local pause for a peer's silence.
///
/// One instance serves all detectors of an event loop. [`Swim`](crate::Swim) has its own.
///
/// ```
/// use membership_core::{Awake, Duration, Instant};
///
/// let at = |millis| Instant::ZERO.saturating_add(Duration::from_millis(millis));
/// let mut awake = Awake::new(at(0), Duration::from_millis(20));
/// // The loop wants to look at 100 ms, and looks at 101 ms.
/// assert_eq!(awake.pass(at(101), at(100)), at(101));
/// // It wants to look at 200 ms, and is suspended until 9 s. Nobody was silent for so long.
/// assert_eq!(awake.pass(at(9_000), at(200)), at(101));
/// // So it waits for the rest, now that it can hear again.
/// assert_eq!(awake.alarm(at(200)), at(9_099));
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Awake {
    /// The latest time that was read from the clock.
    latest: Latest,
    /// The pause-free time at that reading.
    now: Instant,
    /// How late a wake-up may be without counting as a pause.
    tolerance: Duration,
    /// A pause that starts before this pause-free time is the second in a row, and counts up to the
    /// deadline that it overslept.
    repeat_window_end: Instant,
}

impl Awake {
    /// Starts at `now`. A wake-up that is more than `tolerance` late counts as a pause.
    ///
    /// Choose a few times the usual scheduling delay, and much less than the detectors' timeouts.
    #[must_use]
    pub const fn new(now: Instant, tolerance: Duration) -> Self {
        Self {
            latest: Latest::new(now),
            now,
            tolerance,
            repeat_window_end: Instant::ZERO,
        }
    }

    /// Takes a clock reading and returns the pause-free time, which never decreases.
    ///
    /// `due` is the pause-free time at which the caller wanted to wake, or [`Instant::MAX`] if it
    /// had no deadline.
    pub fn pass(&mut self, now: Instant, due: Instant) -> Instant {
        let before = self.now;
        let last_reading = self.latest.now();
        // A reading that is behind the latest one adds no time, even if it corrects the clock.
        if self.latest.observe(now) != Reading::Current {
            return before;
        }

        // A current reading is not before the latest one, so this cannot wrap.
        let step = Duration::from_micros(now.as_micros().wrapping_sub(last_reading.as_micros()));
        self.now = before.saturating_add(step);

        // For a deadline that had already passed, lateness is measured from the last reading.
        let due = if due == Instant::MAX { HORIZON } else { due }.max(before);
        if self.now > due.saturating_add(self.tolerance) {
            // The process was paused. The first pause does not count at all. The second in a row
            // counts up to the deadline, so that a loop that is always late still makes progress.
            self.now = if before < self.repeat_window_end {
                due
            } else {
                before
            };
            // A pause that starts within `tolerance` of this one is the second in a row.
            let window = self.tolerance.saturating_add(Duration::from_micros(1));
            self.repeat_window_end = before.saturating_add(window);
        }
        self.now
    }

    /// The pause-free time at the latest reading.
    #[inline]
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// Converts a pause-free time to a clock reading, assuming no further pauses.
    ///
    /// After a reading far behind the latest one, it returns a time just after that reading,
    /// because only the next reading shows whether the clock was corrected.
    #[inline]
    #[must_use]
    pub const fn alarm(&self, at: Instant) -> Instant {
        if let Some(recheck_at) = self.latest.poll_timeout() {
            return recheck_at;
        }
        // `Instant::MAX` means that there is no deadline, on either clock.
        if at.as_micros() == u64::MAX {
            return at;
        }

        let at = at.as_micros();
        let now = self.now.as_micros();
        let last_reading = self.latest.now();
        if at >= now {
            last_reading.saturating_add(Duration::from_micros(at - now))
        } else {
            last_reading.saturating_sub(Duration::from_micros(now - at))
        }
    }
}
