//! Lets the members that catch up from this host take turns.

use std::collections::VecDeque;

use quorum::NodeId;

use super::Node;
use crate::network::Link;
use crate::server::host::table::BUSY_PAUSE;
use crate::server::host::task::Task;
use crate::server::job::{Job, Work};

/// For one host, this many jobs read old entries or snapshots at a time, and none begins while its
/// link has this backlog. So members catch up in turns, and leave room for the other groups.
const FETCHES_MAX: usize = 2;
const FETCH_BACKLOG_BYTES_MAX: usize = 512 << 10;

/// The jobs that read for one other host.
#[derive(Default)]
pub(super) struct Fetches {
    pub(super) waiting: VecDeque<(u32, Job)>,
    pub(super) running: usize,
}

impl Node {
    pub(super) fn start_fetches(&mut self, link: &dyn Link) {
        self.timers.fetches = None;
        (self.fetches).retain(|_, it| it.running > 0 || !it.waiting.is_empty());
        for (to, fetches) in &mut self.fetches {
            while fetches.running < FETCHES_MAX && !fetches.waiting.is_empty() {
                if link.backlog(*to) >= FETCH_BACKLOG_BYTES_MAX {
                    self.timers.fetches = Some(self.now.saturating_add(BUSY_PAUSE));
                    break;
                }
                fetches.running += 1;
                let next = fetches.waiting.pop_front();
                (self.tasks).extend(next.map(|(seat, job)| Task::Job(seat, job)));
            }
        }
    }
}

/// The host for which a job reads.
pub(super) fn fetched_for(job: &Job) -> Option<NodeId> {
    match &job.work {
        Work::Fetch(fetcher) => fetcher.task.as_ref().map(|task| task.to()),
        Work::Journal(_) | Work::Apply(_) | Work::Save(_) | Work::Receive(_) => None,
    }
}
