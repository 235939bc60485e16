//! The time after which a run takes no more commands.
//!
//! The answers of a run wait for its end, so runs should be short. But each run has an *overhead*,
//! such as the commit of a transaction, and a state with short runs spends its time on that. So a
//! run may take a multiple of the measured overhead. The limit matters only while commands queue
//! up, because a run never waits for more.

use std::time::Duration;

/// The limit for a state with little overhead.
const TIME_MIN: Duration = Duration::from_millis(10);
/// With this multiple, a full run spends 94 % of its time on commands.
const OVERHEAD_MULTIPLE: u32 = 16;

/// The overheads of the last two runs. The smaller one counts, so one slow commit changes nothing.
#[derive(Default)]
pub(crate) struct RunLimit([Duration; 2]);

impl RunLimit {
    pub(super) const fn record(&mut self, overhead: Duration) {
        let [_, previous] = self.0;
        self.0 = [previous, overhead];
    }

    /// The limit for the next run. An overhead raises it to at most `delay_max`.
    pub(super) fn time_max(&self, delay_max: Duration) -> Duration {
        let [first, second] = self.0;
        let time = first.min(second).saturating_mul(OVERHEAD_MULTIPLE);
        time.min(delay_max).max(TIME_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_a_lasting_overhead_within_its_bounds() {
        let mut limit = RunLimit::default();
        let limits = [50, 50, 3000, 50, 200, 200, 0].map(|millis| {
            limit.record(Duration::from_millis(millis));
            limit.time_max(Duration::from_secs(1)).as_millis()
        });
        assert_eq!(limits, [10, 800, 800, 800, 800, 1000, 10]);
    }
}
