//! A periodic timer that follows the rule of [`Latest`] for a wrong clock.

use clocks::{Duration, Instant, Latest, Reading};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Timer {
    latest: Latest,
    period: Duration,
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

    /// Takes a reading, and returns whether it corrects the clock. The timer is then due at once.
    pub(crate) fn observe(&mut self, now: Instant) -> bool {
        let is_corrected = matches!(self.latest.observe(now), Reading::Corrected { .. });
        if is_corrected {
            self.due = now;
        }
        is_corrected
    }

    pub(crate) fn restart(&mut self) {
        self.due = self.now().saturating_add(self.period);
    }

    /// Whether `handle_timeout` must change nothing. A reading before the latest one is never
    /// early, because it may correct the clock.
    pub(crate) fn is_early(&self, now: Instant, timeout: Option<Instant>) -> bool {
        now >= self.now() && timeout.is_none_or(|timeout| now < timeout)
    }

    /// When to wake for `deadline`. After a reading far behind, the clock is read again first.
    pub(crate) fn timeout(&self, deadline: Instant) -> Instant {
        self.latest.poll_timeout().unwrap_or(deadline)
    }

    /// Whether `timeout` has come. None does while the latest time is in doubt.
    pub(crate) fn has_reached(&self, timeout: Option<Instant>) -> bool {
        self.latest.poll_timeout().is_none() && timeout.is_some_and(|it| it <= self.now())
    }

    /// Handles a timeout of a machine without other deadlines, and returns whether the timer fired.
    #[cfg(any(feature = "causal", feature = "quorum_register", feature = "reconcile"))]
    pub(crate) fn fire(&mut self, now: Instant, timeout: Option<Instant>) -> bool {
        if self.is_early(now, timeout) {
            return false;
        }
        self.observe(now);
        let has_fired = self.has_reached(timeout.map(|_| self.due));
        if has_fired {
            self.restart();
        }
        has_fired
    }

    /// Takes a reading. If it corrects the clock, an `until` in the wrong future moves back too.
    #[cfg(feature = "quorum_register")]
    #[inline(never)]
    pub(crate) fn observe_until(&mut self, now: Instant, until: &mut Instant) {
        let before = self.now();
        if self.observe(now) && *until > before {
            *until = now.saturating_add(until.saturating_since(before));
        }
    }
}
