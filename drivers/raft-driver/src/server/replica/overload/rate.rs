//! Measures how fast the state machine works, which turns a number of commands or reads into a time
//! and back.
//!
//! Only the time in which the state is busy counts, so the result is its capacity, and not the
//! load.

use std::mem;

use clocks::Duration;

/// Without any sample, the state is trusted with this many calls. All members may add as many at
/// once.
const TRUSTED_UNMEASURED: u64 = 64;
/// Each measured call adds this many. So a few cheap commands do not let a flood into the log, and
/// a quick state reaches a million within four round trips.
const TRUSTED_PER_MEASURED: u64 = 16;
/// Fractions of a call are counted in this many parts.
pub(super) const PARTS: u64 = 1000;

/// `value * numerator / denominator`. The result is very large if the denominator is zero.
fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = value.saturating_mul(numerator).checked_div(denominator);
    scaled.unwrap_or(u64::MAX)
}

/// The recent speed of the state machine, for one kind of call.
///
/// It is the mean over the current period of busy time and the previous one. An exponential average
/// would take seconds to forget a million cheap commands.
#[derive(Default)]
pub(super) struct ApplyRate<const PERIOD_MILLIS: u64 = 100> {
    /// The calls of the previous period, in [`PARTS`], once a period has ended.
    previous: Option<u64>,
    /// The calls of the current period, in [`PARTS`], and the time that they have taken.
    parts: u64,
    time: Duration,
    /// All calls that were ever measured.
    measured: u64,
}

impl<const PERIOD_MILLIS: u64> ApplyRate<PERIOD_MILLIS> {
    const PERIOD: Duration = Duration::from_millis(PERIOD_MILLIS);

    /// Records that the state has taken this time for this many calls.
    pub(super) fn record(&mut self, calls: u64, time: Duration) {
        self.measured = self.measured.saturating_add(calls);
        self.parts = self.parts.saturating_add(calls.saturating_mul(PARTS));
        self.time = self.time.saturating_add(time);
        if self.time >= Self::PERIOD {
            // A long pause must not weigh more than any other period.
            let (parts, time) = (mem::take(&mut self.parts), mem::take(&mut self.time));
            self.previous = Some(scale(parts, Self::PERIOD.as_micros(), time.as_micros()).max(1));
        }
    }

    /// The parts in both periods, and their microseconds.
    fn sum(&self) -> (u64, u64) {
        let (parts, micros) = (self.parts, self.time.as_micros());
        match self.previous {
            Some(previous) => (
                parts.saturating_add(previous),
                micros + Self::PERIOD.as_micros(),
            ),
            None => (parts, micros),
        }
    }

    /// How many calls the state can be expected to begin in this time. That is at least one, and
    /// very many without a sample.
    pub(super) fn calls_in(&self, time: Duration) -> u64 {
        let (parts, micros) = self.sum();
        scale(parts, time.as_micros(), micros)
            .div_ceil(PARTS)
            .max(1)
    }

    /// The most calls that may be passed to the state on the strength of this measurement.
    pub(super) const fn trusted(&self) -> u64 {
        let earned = self.measured.saturating_mul(TRUSTED_PER_MEASURED);
        earned.saturating_add(TRUSTED_UNMEASURED)
    }

    /// How long the state can be expected to take for this many calls, or zero without a sample.
    pub(super) fn time_for(&self, calls: u64) -> Duration {
        let (parts, micros) = self.sum();
        Duration::from_micros(scale(calls.saturating_mul(PARTS), micros, parts.max(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PERIOD: Duration = <ApplyRate>::PERIOD;
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_few_cheap_calls_earn_little_trust() {
        let mut rate = <ApplyRate>::default();
        assert_eq!(rate.trusted(), 64);
        assert_eq!(rate.time_for(1000), Duration::ZERO);
        rate.record(2, Duration::from_micros(1));
        assert_eq!(rate.trusted(), 64 + 32);
    }

    #[test]
    fn one_slow_period_outweighs_a_million_cheap_calls() {
        let mut rate = <ApplyRate>::default();
        rate.record(1_000_000, SECOND);
        assert_eq!(rate.calls_in(SECOND), 1_000_000);
        rate.record(50, PERIOD);
        assert_eq!(rate.calls_in(SECOND), 500);
        assert_eq!(rate.time_for(1000), SECOND.saturating_mul(2));
    }

    #[test]
    fn a_stall_is_soon_forgotten() {
        let mut rate = <ApplyRate>::default();
        rate.record(1, SECOND.saturating_mul(60));
        assert_eq!(rate.calls_in(SECOND), 1);
        rate.record(25, PERIOD.saturating_div(2));
        assert_eq!(rate.calls_in(SECOND), 167);
        rate.record(25, PERIOD.saturating_div(2));
        assert_eq!(rate.calls_in(SECOND), 500);
    }
}
