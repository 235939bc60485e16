//! How long a service takes to answer, to tell an impatient caller from a service that hangs.

use clocks::Duration;

/// The upper bound of the time in which no service is expected to answer.
const BRIEF_MAX: Duration = Duration::from_millis(100);

/// Both times rise at once, and are forgotten by a 16th with each answer.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Latency {
    /// The longest of the recent times that an answer took.
    longest: Duration,
    /// A call waits for the rate only if it has more than this left afterwards.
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

    /// A deadline has cut an attempt short after `had`. Says whether a service that works may well
    /// have needed longer.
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

/// Whether an attempt has waited for the rate.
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
