//! Runs a job in steps, so that a simulation can give each command and each read a duration.

use std::mem;
use std::time::Duration;

use crate::server::apply::applier::Batch;
use crate::server::jobs::{Job, Work};

/// The microseconds that a state takes for one command, and for one read.
#[derive(Clone, Copy, Default)]
pub(super) struct Costs {
    pub(super) command: u64,
    pub(super) read: u64,
}

impl Costs {
    /// The position of the batch's next read, if that comes next and takes time.
    fn next_read(self, batch: &Batch) -> Option<usize> {
        (self.read > 0).then(|| batch.next_read()).flatten()
    }
}

impl Job {
    /// The microseconds that the job's next command or read takes, or zero if it has none.
    pub(super) fn step_time(&self, costs: Costs) -> u64 {
        match &self.work {
            Work::Apply(applier) if costs.next_read(&applier.batch).is_some() => costs.read,
            Work::Apply(applier) if applier.batch.has_commands() => costs.command,
            _ => 0,
        }
    }

    /// Runs the job's next command or read, and the rest too if that takes no time. Returns whether
    /// the job has ended.
    pub(super) fn run_step(&mut self, costs: Costs) -> bool {
        if self.step_time(costs) > 0
            && let Work::Apply(applier) = &mut self.work
        {
            let first = match costs.next_read(&applier.batch) {
                Some(read) => {
                    let time = Duration::from_micros(costs.read);
                    applier.progress.add_read_time(time);
                    applier.batch.take_through(read)
                }
                None => applier.batch.take_first_command(),
            };
            let rest = mem::replace(&mut applier.batch, first);
            self.run();
            match &mut self.work {
                Work::Apply(applier) if self.failure.is_none() => applier.batch = rest,
                _ => return true,
            }
        }

        let is_last = self.step_time(costs) == 0;
        if is_last {
            self.run();
        }
        is_last
    }
}
