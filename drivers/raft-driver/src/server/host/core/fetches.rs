//! Limits the *fetches*: the jobs that read old entries or snapshots for a member that catches up.
//!
//! When a host returns, many of its members lag at once. So the event loop queues fetches by
//! receiving host, and runs only a few at a time. The members then catch up one after another, and
//! leave room on the link for the other groups.

use std::collections::VecDeque;

use quorum::NodeId;

use super::Core;
use crate::server::host::table::BUSY_PAUSE;
use crate::server::host::task::Task;
use crate::server::jobs::{Job, Work};
use crate::server::link::Link;

/// The most fetches that run at a time for one host.
const FETCHES_MAX: usize = 2;
/// No fetch begins while the link to its host has this backlog.
const FETCH_BACKLOG_BYTES_MAX: usize = 512 << 10;

/// The fetches for one other host.
#[derive(Default)]
pub(super) struct Fetches {
    /// The jobs that have not begun, each with the slot number that identifies its replica.
    pub(super) waiting: VecDeque<(u32, Job)>,
    /// How many fetches have been passed to a thread pool, and have not returned.
    pub(super) running: usize,
}

impl Core {
    /// Turns waiting fetches into tasks, as far as the limits allow.
    pub(super) fn start_fetches(&mut self, link: &dyn Link) {
        self.timers.fetches = None;
        self.fetches
            .retain(|_, fetches| fetches.running > 0 || !fetches.waiting.is_empty());

        for (to, fetches) in self.fetches.iter_mut() {
            while fetches.running < FETCHES_MAX && !fetches.waiting.is_empty() {
                if link.backlog(*to) >= FETCH_BACKLOG_BYTES_MAX {
                    // No event says when the backlog has shrunk, so poll it.
                    self.timers.fetches = Some(self.now.saturating_add(BUSY_PAUSE));
                    break;
                }
                fetches.running += 1;
                let next = fetches.waiting.pop_front();
                self.tasks
                    .extend(next.map(|(slot, job)| Task::Job(slot, job)));
            }
        }
    }
}

/// Returns the host for which a job reads, if the job is a fetch.
pub(super) fn fetched_for(job: &Job) -> Option<NodeId> {
    match &job.work {
        Work::Fetch(fetcher) => fetcher.task.as_ref().map(|task| task.to()),
        Work::Journal(_) | Work::Apply(_) | Work::Save(_) | Work::Receive(_) => None,
    }
}
