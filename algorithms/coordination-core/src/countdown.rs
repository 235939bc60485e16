//! A single timeout, shared by the elections, the sagas and the deadlock detector.
//!
//! If the clock wrongly reads a time far in the future, a timeout that starts then would last until
//! that time has really come. So a reading more than [`Latest::FAR`] before the start of a timeout
//! makes it expire.
//!
//! The other state machines use [`Latest`], which waits for a second such reading, because a lease
//! must not end early. These timeouts protect no lease: if the low reading was the wrong one, one
//! timeout merely expires early. Not keeping a `Latest` saves flash.

use clocks::{Duration, Instant, Latest};

/// A timeout that recovers from a clock reading far in the future.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Countdown {
    /// The clock reading at which the current wait began.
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

    /// Restarts the timeout, so that it expires one period after `now`.
    #[inline(never)]
    pub(crate) fn restart(&mut self, now: Instant) {
        self.started = now;
        self.due = now;
        self.extend();
    }

    /// Postpones the expiry by one period.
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
