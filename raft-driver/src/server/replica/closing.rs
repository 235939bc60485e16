//! How a replica stops: a graceful shutdown, the end of all calls, and closing the journal.

use std::mem;

use clocks::Instant;

use super::{Replica, membership};
use crate::server::job::{Job, Work};
use crate::server::prelude::*;
use crate::server::shared::Mail;
use crate::server::{Error, Stop};

/// The steps of a graceful shutdown, and when each ends at the latest.
#[derive(Clone, Copy)]
pub(super) enum Closing {
    Draining(Instant),
    Transferring(Instant),
}

impl Replica {
    /// Ends in [`Stop::Shutdown`] when there is nothing more to wait for.
    pub(super) fn close(&mut self, closing: Closing) -> Result<(), Stop> {
        let (env, now) = (&self.env, self.env.now);
        let raft = self.machine.raft_mut().ok_or(Stop::Shutdown)?;
        match closing {
            Closing::Draining(until) => {
                self.deadlines.free_ended();
                if now < until && raft.leader().is_some() && !self.deadlines.is_empty() {
                    return Ok(());
                }
                let successor = membership::successor(env, raft).ok_or(Stop::Shutdown)?;
                raft.transfer(now, successor).map_err(|_| Stop::Shutdown)?;
                self.closing = Some(Closing::Transferring(env.after_election_min()));
                self.report.next_review = now;
                Ok(())
            }
            // The successor may need this node's vote.
            Closing::Transferring(until) => {
                match now < until && (raft.is_leader() || raft.leader().is_none()) {
                    true => Ok(()),
                    false => Err(Stop::Shutdown),
                }
            }
        }
    }

    /// Says why the node has stopped, then ends all calls and cancels long jobs. It is not served again.
    pub(crate) fn halt(&mut self, stop: &Stop) {
        self.env.shared.close(stop);
        self.store.cancel();
        let (error, mut mail) = (Error::Stopped(stop.clone()), Vec::new());
        self.env.shared.collect(&mut mail);
        for mail in mail {
            match mail {
                Mail::Call(_, reply, _) => self.deadlines.push(Instant::MAX, &[reply]),
                Mail::Commands(bundle, _) => self.deadlines.push(Instant::MAX, &bundle.calls),
                Mail::Done(job) => self.env.jobs.push_back(job),
                Mail::Shutdown => {}
            }
        }
        self.deadlines.halt(&error);
        self.applying.local.end_watches(&error);
    }

    /// Marks the journal as cleanly closed. Call it after [`halt`](Self::halt), with the jobs that
    /// were still running.
    pub(crate) fn close_journal(mut self, jobs: impl IntoIterator<Item = Job>) -> Result<(), Stop> {
        for job in mem::take(&mut self.env.jobs).into_iter().chain(jobs) {
            if let (Work::Journal(log), None) = (job.work, job.failure) {
                self.store.log = Some(log);
            }
        }
        let closed = (self.store.log).and_then(|log| Some(log.journal?.close()));
        closed.unwrap_or(Ok(())).map_err(Stop::storage)
    }
}
