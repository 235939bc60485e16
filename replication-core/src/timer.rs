//! The periodic timer of this crate's state machines.
//!
//! It survives a clock reading far in the future, by the rule of [`Latest`]: once later readings
//! show that the latest time was wrong, the time is corrected, and the timer is due at once.

use clocks::{Duration, Instant, Latest, Reading};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Timer {
    /// The latest reading of the clock.
    latest: Latest,
    period: Duration,
    /// When the timer fires next.
    pub(crate) due: Instant,
}

impl Timer {
    /// A timer that is due at `now`. The period is at least a microsecond.
    pub(crate) fn new(now: Instant, period: Duration) -> Self {
        Self {
            latest: Latest::new(now),
            period: period.max(Duration::from_micros(1)),
            due: now,
        }
    }

    pub(crate) fn now(&self) -> Instant {
        self.latest.now()
    }

    /// Records a clock reading, and returns whether it corrects the clock. If so, the timer is due
    /// at once.
    pub(crate) fn observe(&mut self, now: Instant) -> bool {
        let is_corrected = matches!(self.latest.observe(now), Reading::Corrected { .. });
        if is_corrected {
            self.due = now;
        }
        is_corrected
    }

    /// Makes the timer due one period from now.
    pub(crate) fn restart(&mut self) {
        self.due = self.now().saturating_add(self.period);
    }

    /// Whether `now` is before the state machine's `timeout`, so that `handle_timeout` must change
    /// nothing. A reading before the latest one is never early, because it may correct the clock.
    pub(crate) fn is_early(&self, now: Instant, timeout: Option<Instant>) -> bool {
        now >= self.now() && timeout.is_none_or(|timeout| now < timeout)
    }

    /// When to wake for `deadline`. After a reading far behind the latest time, this is instead the
    /// time at which to read the clock again.
    pub(crate) fn timeout(&self, deadline: Instant) -> Instant {
        self.latest.poll_timeout().unwrap_or(deadline)
    }

    /// Whether `timeout` has expired. No timeout expires while the latest time is in doubt.
    pub(crate) fn has_reached(&self, timeout: Option<Instant>) -> bool {
        self.latest.poll_timeout().is_none() && timeout.is_some_and(|at| at <= self.now())
    }

    /// Handles a timeout for a state machine that has no other deadlines, and returns whether the
    /// timer fired.
    #[cfg(any(feature = "causal", feature = "quorum_register", feature = "reconcile"))]
    pub(crate) fn fire(&mut self, now: Instant, timeout: Option<Instant>) -> bool {
        if self.is_early(now, timeout) {
            return false;
        }

        self.observe(now);
        // The reading may have moved `due`, so `timeout` only tells whether the state machine is
        // waiting at all.
        let has_fired = self.has_reached(timeout.map(|_| self.due));
        if has_fired {
            self.restart();
        }
        has_fired
    }

    /// Records a clock reading. If it corrects the clock, a deadline `until` that has not passed
    /// moves back too, and keeps its remaining time.
    #[cfg(feature = "quorum_register")]
    #[inline(never)]
    pub(crate) fn observe_until(&mut self, now: Instant, until: &mut Instant) {
        let before = self.now();
        if self.observe(now) && *until > before {
            *until = now.saturating_add(until.saturating_since(before));
        }
    }
}
