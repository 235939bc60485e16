//! Stops a host: first its replicas, if the shutdown is graceful, then its calls, and last its
//! journal and its states.
//!
//! A graceful shutdown runs inside the event loop, in `advance_shutdown`. Once the loop has ended,
//! for whatever reason, the runtime calls `halt`, waits for its thread pools, and calls `finish`.

use std::mem;

use clocks::Duration;

use super::Core;
use crate::server::Stop;
use crate::server::channels::mailbox;
use crate::server::host::catalog::CATALOG;
use crate::server::host::task::Task;

impl Core {
    /// Advances a graceful shutdown, if one was requested. Each replica shuts down as a standalone
    /// node would. Returns [`Stop::Shutdown`] once all have stopped, or the time is up.
    pub(super) fn advance_shutdown(&mut self) -> Result<(), Stop> {
        let real = self.table.slowdown.real();
        match self.shutdown_deadline {
            // A shutdown has just been requested.
            None if self.channels.lifecycle.is_closed() => {
                for entry in self.table.entries.values() {
                    entry.shared.post(mailbox::Mail::Shutdown);
                }

                // A replica needs up to one election timeout for its calls, and one to transfer
                // leadership. A checkpoint gets what those leave. The third is a margin.
                let election_min = Duration::from(self.setup.settings.election_timeout_min);
                self.shutdown_deadline = Some(real.saturating_add(election_min.saturating_mul(3)));
                // Tell the other hosts at once that this one is unfit to lead.
                self.timers.heartbeat = self.now;
                Ok(())
            }
            Some(until) if real >= until => Err(Stop::Shutdown),
            // The application's replicas have stopped. `running` does not count the replica of the
            // catalog, the host's internal group, so check it separately.
            Some(_) if self.table.counts.running == 0 => match self.table.of_group(CATALOG) {
                Some(entry) if entry.replica.is_some() => Ok(()),
                Some(_) | None => Err(Stop::Shutdown),
            },
            Some(_) | None => Ok(()),
        }
    }

    /// Publishes why the host has stopped, ends all calls, and cancels long tasks. Do not call
    /// `serve` afterwards.
    pub(crate) fn halt(&mut self, stop: &Stop) {
        self.channels.lifecycle.close(stop);
        self.publish();
        self.channels.fail_calls();
        for (_, reply, _) in self.mail.calls.drain(..) {
            reply.fail(crate::server::Error::Stopped(stop.clone()));
        }
        self.requests.fail(None, stop);
        self.checks.fail(stop);
        self.additions.fail(stop);

        let mut stopped = Vec::new();
        for slot in self.table.entries.keys().copied().collect::<Vec<_>>() {
            stopped.extend(self.table.stop_unlogged(slot, stop.clone()));
        }
        self.publish();

        // The log may block, so it comes last.
        for (shared, stop) in stopped {
            shared.log_stop(&stop);
        }
        self.channels.lifecycle.log_stop(stop);
    }

    /// Closes the journal and drops the states. Call it after [`halt`](Self::halt), when no task
    /// runs.
    pub(crate) fn finish(mut self) {
        // Recover the journal from its task, and run the pending cleanups. Drop all other tasks.
        let mut done = mem::take(&mut self.mail.done);
        self.collect();
        done.extend(self.mail.done.drain(..).chain(self.tasks.drain(..)));
        for task in done {
            match task {
                Task::Journal(journal, Ok(())) => self.journal = Some(journal),
                close @ Task::Close(..) => drop(close.run()),
                other => Task::discard(other),
            }
        }

        // Mark the journal as cleanly closed only after a graceful shutdown.
        if let (Some(mut journal), Some(Stop::Shutdown)) =
            (self.journal.take(), self.channels.lifecycle.stop())
            && let Err(error) = journal.close()
        {
            node_io::log!(warn, "the journal was not closed: {error}");
        }

        // A handle may learn that its replica has finished only after the host has released the
        // journal and the replica's state.
        let entries = mem::take(&mut self.table.entries);
        drop(self);
        for entry in entries.into_values() {
            Task::discard(entry.to_drop);
            entry.shared.finish();
        }
    }
}
