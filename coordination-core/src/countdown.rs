//! A single timeout, as an election, a saga or a deadlock detector needs it.
//!
//! A wait that starts at a wrong clock reading, far in the future, would last until that time has
//! come. So a reading more than [`Latest::FAR`] before the start of a wait ends the wait.
//!
//! A [`Latest`] waits for a second such reading, because it guards promises that must not end
//! early. These timeouts guard none: if the low reading was the wrong one, one timeout expires
//! early, as it does after a reading far ahead. They keep no latest time, which saves flash.

use clocks::{Duration, Instant, Latest};

/// A timeout that recovers from a clock reading far in the future.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Countdown {
    started: Instant,
    due: Instant,
    period: Duration,
}

impl Countdown {
    /// Starts at `now`. A period of zero counts as one microsecond, so that no driver spins.
    pub(crate) fn new(now: Instant, period: Duration) -> Self {
        let mut countdown = Self {
            started: now,
            due: now,
            period: period.max(Duration::from_micros(1)),
        };
        countdown.restart(now);
        countdown
    }

    /// Whether the timeout has expired, or began at a wrong reading.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        now >= self.due || self.is_ahead(now)
    }

    /// Restarts the timeout if it began at a wrong reading. This is for calls other than
    /// `handle_timeout`, which a driver may not make until the wrong deadline.
    #[cfg(any(feature = "deadlock", feature = "election"))]
    pub(crate) fn correct(&mut self, now: Instant) {
        if self.is_ahead(now) {
            self.restart(now);
        }
    }

    /// Expires one period after `now`.
    #[inline(never)]
    pub(crate) fn restart(&mut self, now: Instant) {
        self.started = now;
        self.due = now;
        self.extend();
    }

    /// Expires one period later.
    pub(crate) fn extend(&mut self) {
        self.due = self.due.saturating_add(self.period);
    }

    /// When the timeout expires.
    pub(crate) const fn poll_timeout(&self) -> Instant {
        self.due
    }

    /// Whether the wait started so far after `now` that one of the two readings must be wrong.
    fn is_ahead(&self, now: Instant) -> bool {
        let ahead = self.started.as_micros().checked_sub(now.as_micros());
        ahead.is_some_and(|ahead| ahead > Latest::FAR.as_micros())
    }
}
