//! Tasks: all work of a host that blocks or runs the user's code. None of it runs on the loop.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::journal::Journal;
use crate::server::Stop;
use crate::server::job::{Job, Work};
use crate::server::prelude::*;
use crate::server::replica::hosted::Hosted;

pub(super) type Open = Box<dyn FnOnce() -> io::Result<Box<Hosted>> + Send>;

/// Each has the seat of its replica. [`run`](Self::run) turns some into their results.
pub(crate) enum Task {
    Journal(Box<Journal>, Result<(), Stop>),
    Job(u32, Job),
    Open(u32, Open),
    Opened(u32, Result<Box<Hosted>, Stop>),
    /// Drops a state, or removes files.
    Close(u32, Box<dyn FnOnce() + Send>),
    Closed(u32),
}

/// Tasks of one lane do not wait for those of another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    Journal,
    Apply,
    /// All tasks of the catalog's member.
    Catalog,
    Open,
    /// Saving snapshots, and closing replicas.
    Save,
    /// Reading and writing for a member that catches up.
    Transfer,
}

fn guarded<T>(run: impl FnOnce() -> Result<T, Stop>) -> Result<T, Stop> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| Err(Stop::panicked(&*panic)))
}

impl Task {
    /// A state that panics when it is dropped changes nothing any more.
    pub(super) fn discard<T>(remains: T) {
        let _ = catch_unwind(AssertUnwindSafe(|| drop(remains)));
    }

    pub(crate) const fn lane(&self) -> Lane {
        match self {
            Task::Journal(..) => Lane::Journal,
            Task::Job(_, job) => match job.work {
                Work::Journal(_) => Lane::Journal,
                Work::Apply(_) => Lane::Apply,
                Work::Save(_) => Lane::Save,
                Work::Receive(_) | Work::Fetch(_) => Lane::Transfer,
            },
            Task::Open(..) | Task::Opened(..) => Lane::Open,
            Task::Close(..) | Task::Closed(_) => Lane::Save,
        }
    }

    pub(crate) const fn seat(&self) -> Option<u32> {
        match self {
            Task::Journal(..) => None,
            Task::Job(seat, _)
            | Task::Open(seat, _)
            | Task::Opened(seat, _)
            | Task::Close(seat, _)
            | Task::Closed(seat) => Some(*seat),
        }
    }

    pub(crate) fn run(self) -> Self {
        match self {
            Task::Journal(mut journal, _) => {
                let written = guarded(|| journal.run().map_err(Stop::storage));
                Task::Journal(journal, written)
            }
            Task::Job(seat, mut job) => {
                job.run();
                Task::Job(seat, job)
            }
            Task::Open(seat, open) => {
                let opened =
                    guarded(|| open().map_err(|it| it.downcast().unwrap_or_else(Stop::storage)));
                Task::Opened(seat, opened)
            }
            Task::Close(seat, close) => {
                close();
                Task::Closed(seat)
            }
            done @ (Task::Opened(..) | Task::Closed(_)) => done,
        }
    }
}
