//! How long a service takes to answer, to tell an impatient caller from a service that hangs.

use clocks::Duration;

/// The upper bound of the time in which no service is expected to answer.
const BRIEF_MAX: Duration = Duration::from_millis(100);

/// The longest of the recent times that an answer took.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Latency(pub(super) Duration);

impl Latency {
    /// A slow answer counts at once, and is forgotten by a 16th with each later one.
    pub(super) fn note(&mut self, took: Duration) {
        self.0 = self.0.saturating_sub(sixteenth(self.0)).max(took);
    }

    /// Whether a service that works may well need longer than `time`.
    pub(super) fn excuses(&self, time: Duration, attempt_time: Duration) -> bool {
        let brief = sixteenth(attempt_time).min(BRIEF_MAX);
        time < attempt_time && (time < brief || time.as_micros() / 2 < self.0.as_micros())
    }
}

const fn sixteenth(time: Duration) -> Duration {
    Duration::from_micros(time.as_micros() / 16)
}
