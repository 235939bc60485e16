//! Tracks a service's latency, to distinguish a short deadline from a hung service.

use clocks::Duration;

/// The cap on the time that counts as too short for any service to answer.
const BRIEF_MAX: Duration = Duration::from_millis(100);

/// Two peak estimates, which rise immediately and decay by 1/16 with each response.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Latency {
    /// The highest recent latency.
    longest: Duration,
    /// A call queues for the rate limit only if it will have more than this left afterwards.
    pub(super) reserve: Duration,
}

impl Latency {
    pub(super) const UNKNOWN: Self = Self {
        longest: Duration::ZERO,
        reserve: Duration::ZERO,
    };

    pub(super) fn note_answer(&mut self, took: Duration) {
        self.longest = faded(self.longest).max(took);
        self.reserve = faded(self.reserve).max(took);
    }

    /// Records that a deadline cut an attempt short after `had`. Returns whether a healthy service
    /// might have needed longer.
    pub(super) fn note_cut(&mut self, had: Duration, attempt_time: Duration, wait: Wait) -> bool {
        let brief = sixteenth(attempt_time).min(BRIEF_MAX);
        let enough = doubled(self.longest).max(brief);
        match wait {
            // Slow answers are not seen while the queue leaves no time for them.
            Wait::Queued => self.reserve = self.reserve.max(doubled(had.min(enough))),
            // After one slow answer, a service that hangs must not be excused for good.
            Wait::None => self.longest = faded(self.longest),
        }
        had < enough
    }
}

/// Whether an attempt waited for the rate limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Wait {
    None,
    Queued,
}

const fn sixteenth(time: Duration) -> Duration {
    Duration::from_micros(time.as_micros() / 16)
}

#[cfg_attr(target_pointer_width = "32", inline(never))]
const fn faded(time: Duration) -> Duration {
    time.saturating_sub(sixteenth(time))
}

#[cfg_attr(target_pointer_width = "32", inline(never))]
const fn doubled(time: Duration) -> Duration {
    time.saturating_add(time)
}
