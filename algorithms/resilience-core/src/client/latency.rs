//! Tracks a service's latency, to distinguish a short deadline from a hung service.
//!
//! An attempt is *cut short* if the call's deadline ends it before the usual timeout of an attempt.
//! The `Client` reports that to its circuit breaker as a failure only if a healthy service would
//! have answered in time. It also uses the latency to decide whether a call can afford to wait for
//! the rate limit.

use clocks::Duration;

/// An attempt is always excused if it had less than 1/16 of the usual timeout, capped at this
/// value.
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

    /// Records a response that took this long.
    pub(super) fn record_answer(&mut self, took: Duration) {
        self.longest = decayed(self.longest).max(took);
        self.reserve = decayed(self.reserve).max(took);
    }

    /// Records that a deadline cut an attempt short after `allowed`. Returns whether a healthy
    /// service might have needed longer, in which case the attempt does not count as a failure.
    pub(super) fn record_cut_short(
        &mut self,
        allowed: Duration,
        attempt_time: Duration,
        wait: Wait,
    ) -> bool {
        let brief = sixteenth(attempt_time).min(BRIEF_MAX);
        let enough = doubled(self.longest).max(brief);
        match wait {
            // The wait for the rate limit left too little time. `record_answer` never sees a
            // response that is too slow for the reserve, so raise the reserve here.
            Wait::Queued => self.reserve = self.reserve.max(doubled(allowed.min(enough))),
            // A hung service sends no responses that would decay the peak. Decay it here, or one
            // slow answer would excuse the service for good.
            Wait::None => self.longest = decayed(self.longest),
        }
        allowed < enough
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

/// A peak estimate after one step of decay.
#[cfg_attr(target_pointer_width = "32", inline(never))]
const fn decayed(time: Duration) -> Duration {
    time.saturating_sub(sixteenth(time))
}

#[cfg_attr(target_pointer_width = "32", inline(never))]
const fn doubled(time: Duration) -> Duration {
    time.saturating_add(time)
}
