//! Runs the steps of an import: spreads a pass over the keys across threads, retries a step whose
//! connection was lost, and reports progress.
//!
//! A *step* is a closure that uses one connection to the source and one to the target
//! ([`Clients`]). It must be safe to repeat. [`Workers::retry`] runs one step, and
//! [`Workers::pass`] runs a step on every batch of a list of keys.

use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use core::time::Duration;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use anyhow::Result;

use super::client::{Client, End, Side};
use super::key::Key;
use super::read::{PAGE_BYTES, measure};
use crate::base::lock;
use crate::io::client::Lost;

/// The number of worker threads. Each has one batch in flight, so the source and the target's
/// shards work at the same time.
const THREADS: usize = 6;
const BATCH_KEYS_MAX: usize = 4096;
const BATCH_BYTES_MAX: usize = 4 * PAGE_BYTES;
/// How long a step may go on failing: far longer than an election.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// A step gets at least this many attempts, because a single attempt at a large key can take longer
/// than [`OUTAGE_MAX`].
const ATTEMPTS_MIN: usize = 5;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// A callback that shows a line to the operator.
pub type Report<'a> = &'a (dyn Fn(&str) + Sync);

/// Reports the progress of one activity, at intervals. A short activity reports nothing.
pub(super) struct Progress<'a> {
    report: Report<'a>,
    reported_at: Mutex<Instant>,
}

impl<'a> Progress<'a> {
    pub(super) fn new(report: Report<'a>) -> Self {
        Self {
            report,
            reported_at: Mutex::new(Instant::now()),
        }
    }

    /// Reports `line`, unless the previous line or the start was less than [`PROGRESS_INTERVAL`]
    /// ago.
    pub(super) fn show(&self, line: core::fmt::Arguments<'_>) {
        let mut reported = lock(&self.reported_at);
        if reported.elapsed() >= PROGRESS_INTERVAL {
            *reported = Instant::now();
            (self.report)(&line.to_string());
        }
    }
}

/// The connections of one thread.
pub(super) struct Clients {
    pub(super) source: Client,
    pub(super) target: Client,
}

impl Clients {
    pub(super) fn at(&mut self, end: End) -> &mut Client {
        match end {
            End::Source => &mut self.source,
            End::Target => &mut self.target,
        }
    }
}

/// The two ends, and a pool of connections to them.
pub(super) struct Workers<'a> {
    pub(super) source: Arc<Side>,
    pub(super) target: Arc<Side>,
    pub(super) report: Report<'a>,
    /// The connections that no step is using.
    idle: Mutex<Vec<Clients>>,
    /// Limits how often retries are reported.
    retries: Progress<'a>,
}

impl<'a> Workers<'a> {
    pub(super) fn new(source: Arc<Side>, target: Arc<Side>, report: Report<'a>) -> Self {
        Self {
            source,
            target,
            report,
            idle: Mutex::default(),
            retries: Progress::new(report),
        }
    }

    /// Runs a step, and after [`Lost`] runs it again with new connections.
    pub(super) fn retry<T>(&self, mut step: impl FnMut(&mut Clients) -> Result<T>) -> Result<T> {
        let mut failing_since = None;
        let mut attempts = 0;
        loop {
            let error = match self.attempt(&mut step) {
                Err(error) if error.is::<Lost>() => error,
                result => return result,
            };

            // The idle connections have the same outdated slot map, so drop them too.
            lock(&self.idle).clear();
            attempts += 1;
            let outage = failing_since.get_or_insert_with(Instant::now).elapsed();
            if outage > OUTAGE_MAX && attempts >= ATTEMPTS_MIN {
                return Err(error.context("gave up after a minute; run the import again"));
            }
            self.retries.show(format_args!("retrying: {error}"));
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Runs a step once. Its connections return to the pool only if it succeeds, because after a
    /// failure they may have unread replies.
    fn attempt<T>(&self, step: &mut impl FnMut(&mut Clients) -> Result<T>) -> Result<T> {
        let idle = lock(&self.idle).pop();
        let mut clients = match idle {
            Some(clients) => clients,
            None => Clients {
                source: self.source.connect()?,
                target: self.target.connect()?,
            },
        };
        let result = step(&mut clients)?;
        lock(&self.idle).push(clients);
        Ok(result)
    }

    /// Runs `step` on all keys, in batches of bounded size on several threads. The step must be
    /// safe to repeat. `verb` names the activity in progress reports.
    pub(super) fn pass(
        &self,
        verb: &str,
        keys: &mut [Key],
        step: impl Fn(&mut Clients, &mut [Key]) -> Result<()> + Sync,
    ) -> Result<()> {
        let total = keys.len();
        let done = AtomicUsize::new(0);
        let progress = Progress::new(self.report);

        // A thread takes one chunk at a time, measures its keys, and splits it into batches.
        let chunks = keys.chunks_mut(total.div_ceil(THREADS).clamp(16, BATCH_KEYS_MAX));
        let mut chunks = Vec::from_iter(chunks.enumerate());
        // The keys are sorted by slot, so neighbouring chunks belong to the same shard. In
        // bit-reversed order, the chunks that are processed at the same time lie far apart.
        chunks.sort_by_key(|(index, _)| index.reverse_bits());
        let threads = chunks.len().min(THREADS);
        let chunks = Mutex::new(chunks);

        let next = || lock(&chunks).pop();
        let work = || {
            while let Some((_, mut rest)) = next() {
                self.retry(|clients| measure(&mut clients.source, rest))?;
                while let Some(batch) = split_batch(&mut rest) {
                    self.retry(|clients| step(clients, batch))?;
                    let done = done.fetch_add(batch.len(), Relaxed) + batch.len();
                    progress.show(format_args!("{verb}: {done} of {total} keys"));
                }
            }
            anyhow::Ok(())
        };
        // After a failure, the other threads take no further chunk.
        let work = || work().inspect_err(|_| lock(&chunks).clear());
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
            threads.into_iter().try_for_each(|thread| {
                thread
                    .join()
                    .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            })
        })
    }
}

/// Splits off the first keys whose names and first pages fit one batch, but at least one key.
/// Returns `None` if no key is left.
fn split_batch<'a>(keys: &mut &'a mut [Key]) -> Option<&'a mut [Key]> {
    let mut bytes = 0;
    let fitting = keys.iter().take_while(|key| {
        bytes += key.name(End::Source).len() + PAGE_BYTES.min(key.size.unwrap_or(0) as usize);
        bytes <= BATCH_BYTES_MAX
    });
    let len = fitting.count().max(1);
    keys.split_off_mut(..len)
}
