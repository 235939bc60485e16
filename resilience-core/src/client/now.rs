//! Conversion between the steady time of a client and the clock of its caller.

use clocks::Instant;

use crate::SteadyClock;

/// The current time on both clocks, for converting future times between them.
pub(super) struct Now {
    pub(super) steady: Instant,
    pub(super) reading: Instant,
}

impl Now {
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn observe(clock: &mut SteadyClock, reading: Instant) -> Self {
        let steady = clock.observe(reading);
        // A caller whose clock is far behind has made its deadline from that clock.
        let reading = match clock.latest.poll_timeout() {
            Some(_) => reading,
            None => clock.latest.now(),
        };
        Self { steady, reading }
    }

    pub(super) fn to_steady(&self, at: Instant) -> Instant {
        self.convert(at, true)
    }

    pub(super) fn to_reading(&self, at: Instant) -> Instant {
        self.convert(at, false)
    }

    /// One function serves both directions, which saves flash.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn convert(&self, at: Instant, is_reading: bool) -> Instant {
        let (from, to) = match is_reading {
            true => (&self.reading, &self.steady),
            false => (&self.steady, &self.reading),
        };
        to.saturating_add(at.saturating_since(*from))
    }
}
