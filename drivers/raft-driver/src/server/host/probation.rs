//! Decides when the tasks of a group, or the writes of the journal, are expected to be quick.
//!
//! A slow task on the event loop's thread delays every group, and a quick one saves only a wake-up.
//! So if a task was expected to be quick and is not, the following ones stay in their pool until
//! the wake-ups that they could have saved add up to the delay. A moving average, as a standalone
//! node has, would let a state with quick reads and slow writes hold the loop up at each write.

use std::time::Duration;

use crate::server::runtime::QUICK;

/// About what it costs to hand a task to another thread and back.
const WAKE_UP: Duration = Duration::from_micros(10);
/// The probation after a start, and after a slow task that was on probation itself. Such a task has
/// run in a pool, so it has not delayed the loop.
const TASKS_MIN: u16 = 8;

/// Keeps tasks in their pool until enough of them have been quick.
pub(super) struct Probation {
    /// How many more tasks have to be quick.
    tasks: u16,
    /// That number after a task that has hung.
    tasks_max: u16,
}

impl Probation {
    pub(super) const OF_STATE: Self = Probation {
        tasks: TASKS_MIN,
        tasks_max: 10_000,
    };
    /// Every disk has a slow sync now and then, which delays the writes of all groups on whichever
    /// thread it runs. So the journal is trusted again much sooner.
    pub(super) const OF_JOURNAL: Self = Probation {
        tasks: TASKS_MIN,
        tasks_max: 32,
    };

    pub(super) const fn is_over(&self) -> bool {
        self.tasks == 0
    }

    /// Records how long a task has run, on whichever thread.
    pub(super) fn record(&mut self, took: Duration) {
        let left = self.tasks.saturating_sub(1);
        self.tasks = if took <= QUICK {
            left
        } else if self.is_over() {
            let tasks = (took - QUICK).as_nanos() / WAKE_UP.as_nanos();
            let tasks = u16::try_from(tasks).unwrap_or(u16::MAX);
            tasks.clamp(TASKS_MIN, self.tasks_max)
        } else {
            left.max(TASKS_MIN)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Records quick tasks until the probation is over, and returns their number.
    fn serve_out(probation: &mut Probation) -> u32 {
        let mut tasks = 0;
        while !probation.is_over() {
            probation.record(QUICK);
            tasks += 1;
        }
        tasks
    }

    #[test]
    fn a_probation_grows_with_the_delay_up_to_a_limit() {
        let mut probation = Probation::OF_STATE;
        assert_eq!(serve_out(&mut probation), 8);
        let tasks = [2, 3, 25, 200, 3_600_000].map(|millis| {
            probation.record(Duration::from_millis(millis));
            serve_out(&mut probation)
        });
        assert_eq!(tasks, [0, 100, 2300, 10_000, 10_000]);
    }

    #[test]
    fn one_slow_sync_keeps_the_journal_in_its_pool_only_briefly() {
        let mut probation = Probation::OF_JOURNAL;
        serve_out(&mut probation);
        probation.record(Duration::from_secs(1));
        assert_eq!(serve_out(&mut probation), 32);
    }

    #[test]
    fn a_slow_task_in_the_pool_prolongs_a_probation_only_a_little() {
        let mut probation = Probation::OF_STATE;
        for _ in 0..100 {
            probation.record(Duration::from_secs(1));
        }
        assert_eq!(serve_out(&mut probation), 8);

        probation.record(Duration::from_millis(3));
        probation.record(Duration::from_secs(1));
        assert_eq!(serve_out(&mut probation), 99);
    }
}
