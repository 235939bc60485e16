//! Time without the pauses of the own process.
//!
//! # The problem
//!
//! A process that was suspended for ten seconds, or whose interrupts were off, finds that all others have been silent for ten
//! seconds. Their heartbeats lie unread in its own queue. A detector that looks at the clock first blames them.
//!
//! # The idea
//!
//! A loop that waits knows when it wanted to be woken. If it wakes much later, it saw nothing of what passed since it last looked,
//! so that time does not count for others. Only if it oversleeps twice in a row does time go on, up to the moment that it waited
//! for: a loop that is always late still finds out who is gone, only later.
//!
//! A reading far in the future looks like such a pause. When [`Latest`] finds that the clock was
//! corrected, time continues from where it was, so the detectors never see the jump back.
//!
//! # Bounds
//!
//! 40 bytes; additions and comparisons.

use clocks::{Latest, Reading};

use crate::{Duration, Instant};

/// A loop with nothing to wait for counts as due here, so that no reading can use up all time.
const HORIZON: Instant = Instant::from_micros(1 << 63);

/// Time in which the own process was awake. Detectors that are fed with it do not take a pause here for silence there.
///
/// One of them serves all detectors of a loop. [`Swim`](crate::Swim) has its own.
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
    /// The time without pauses at that reading.
    now: Instant,
    tolerance: Duration,
    /// The next pause that begins before, in time without pauses, counts in part.
    rested: Instant,
}

impl Awake {
    /// Begins at `now`. Who wakes later than wanted by more than `tolerance` was not awake: some times what the system usually
    /// takes, and little beside the timeouts of the detectors.
    #[must_use]
    pub const fn new(now: Instant, tolerance: Duration) -> Self {
        Self {
            latest: Latest::new(now),
            now,
            tolerance,
            rested: Instant::ZERO,
        }
    }

    /// Time goes on to what the clock shows, and the caller wanted to look at `due`: a time without pauses, or
    /// [`Instant::MAX`] if there was nothing to wait for. Returns the time without pauses, which never runs back.
    pub fn pass(&mut self, now: Instant, due: Instant) -> Instant {
        let (before, read) = (self.now, self.latest.now());
        if self.latest.observe(now) != Reading::Current {
            return before;
        }
        // A current reading is not before the latest one, so this cannot wrap.
        let step = Duration::from_micros(now.as_micros().wrapping_sub(read.as_micros()));
        self.now = before.saturating_add(step);
        let due = if due == Instant::MAX { HORIZON } else { due }.max(before);
        if self.now > due.saturating_add(self.tolerance) {
            self.now = if before < self.rested { due } else { before };
            let soon = self.tolerance.saturating_add(Duration::from_micros(1));
            self.rested = before.saturating_add(soon);
        }
        self.now
    }

    /// The time without pauses when the clock was last read.
    #[inline]
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// What the clock will show at a time without pauses, if there are no more.
    ///
    /// After a reading far behind the latest one it is a moment later than that reading, because
    /// only the next one shows whether the clock was corrected.
    #[inline]
    #[must_use]
    pub const fn alarm(&self, at: Instant) -> Instant {
        if let Some(again) = self.latest.poll_timeout() {
            return again;
        }
        if at.as_micros() == u64::MAX {
            return at;
        }
        let (at, now, read) = (at.as_micros(), self.now.as_micros(), self.latest.now());
        if at >= now {
            read.saturating_add(Duration::from_micros(at - now))
        } else {
            read.saturating_sub(Duration::from_micros(now - at))
        }
    }
}
