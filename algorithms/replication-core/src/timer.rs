//! The retransmission timer that this crate's state machines share.
//!
//! A state machine passes it each clock reading. The timer tracks the latest time, and survives a
//! wrong reading far in the future by the rule of [`Latest`]. After one reading far behind the
//! latest time, that time is *in doubt*. A second such reading *corrects* the clock: the time goes
//! back, and the timer is due at once.

use clocks::{Duration, Instant, Latest, Reading};

/// A periodic timer, and the current time of the state machine that owns it.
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

    /// Returns when to wake for `deadline`. While the latest time is in doubt, it returns the time
    /// at which to read the clock again instead.
    pub(crate) fn timeout(&self, deadline: Instant) -> Instant {
        self.latest.poll_timeout().unwrap_or(deadline)
    }

    /// Whether `timeout` has expired. No timeout expires while the latest time is in doubt.
    pub(crate) fn has_reached(&self, timeout: Option<Instant>) -> bool {
        self.latest.poll_timeout().is_none() && timeout.is_some_and(|at| at <= self.now())
    }

    /// Implements `handle_timeout` for a state machine that has no other deadlines. `timeout` is
    /// the result of its `poll_timeout`. Returns whether the timer fired, and restarts it if so.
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
