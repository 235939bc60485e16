//! Conversion between the steady time of a `Client` and the clock of its caller.
//!
//! The client's breaker, bucket and bulkhead run on *steady time* from a [`SteadyClock`], which
//! never goes back, even when the caller's clock is corrected. Deadlines and timeouts in the API
//! are *readings* of the caller's clock. Each method of the client makes one `Now` to convert
//! between them.

use clocks::Instant;

use crate::SteadyClock;

/// The current time on both clocks, for converting future times between them.
pub(super) struct Now {
    pub(super) steady: Instant,
    /// The time by the caller's clock.
    pub(super) reading: Instant,
}

impl Now {
    /// Passes a reading to the steady clock, and returns the current time on both clocks.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn observe(clock: &mut SteadyClock, reading: Instant) -> Self {
        let steady = clock.observe(reading);
        // A reading that is slightly behind is only stale, so the latest one replaces it. One that
        // is far behind is kept, because the caller has made its deadline from that clock.
        let reading = match clock.latest.poll_timeout() {
            Some(_) => reading,
            None => clock.latest.now(),
        };
        Self { steady, reading }
    }

    /// Converts a time of the caller's clock to steady time.
    pub(super) fn to_steady(&self, at: Instant) -> Instant {
        self.convert(at, true)
    }

    /// Converts a steady time to the caller's clock.
    pub(super) fn to_reading(&self, at: Instant) -> Instant {
        self.convert(at, false)
    }

    /// Converts `at` to the other clock; a past time becomes the present. One function serves both
    /// directions, which saves flash.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn convert(&self, at: Instant, is_reading: bool) -> Instant {
        let (from, to) = if is_reading {
            (&self.reading, &self.steady)
        } else {
            (&self.steady, &self.reading)
        };
        to.saturating_add(at.saturating_since(*from))
    }
}
