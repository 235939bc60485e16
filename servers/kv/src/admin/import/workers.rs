//! Spreads a pass over the keys across threads, repeats what fails for a while, and shows progress.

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

/// Each has one batch in flight, so the source and the target's shards work at the same time.
const THREADS: usize = 6;
const BATCH_KEYS_MAX: usize = 4096;
const BATCH_BYTES_MAX: usize = 4 * PAGE_BYTES;
/// How long a step may go on failing: far longer than an election.
const OUTAGE_MAX: Duration = Duration::from_secs(60);
/// An attempt at a large key can take longer than that, and is still repeated.
const ATTEMPTS_MIN: usize = 5;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Takes a line for the operator.
pub type Report<'a> = &'a (dyn Fn(&str) + Sync);

/// Reports the progress of one activity, at intervals. A short activity reports nothing.
pub(super) struct Progress<'a>(Report<'a>, Mutex<Instant>);

impl<'a> Progress<'a> {
    pub(super) fn new(report: Report<'a>) -> Self {
        Self(report, Mutex::new(Instant::now()))
    }

    pub(super) fn show(&self, line: core::fmt::Arguments<'_>) {
        let mut reported = lock(&self.1);
        if reported.elapsed() >= PROGRESS_INTERVAL {
            *reported = Instant::now();
            self.0(&line.to_string());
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

pub(super) struct Workers<'a> {
    pub(super) source: Arc<Side>,
    pub(super) target: Arc<Side>,
    pub(super) report: Report<'a>,
    idle: Mutex<Vec<Clients>>,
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
    pub(super) fn insist<T>(&self, mut step: impl FnMut(&mut Clients) -> Result<T>) -> Result<T> {
        let (mut failing_since, mut attempts) = (None, 0);
        loop {
            let error = match self.attempt(&mut step) {
                Err(error) if error.is::<Lost>() => error,
                result => return result,
            };
            // The other connections have the same outdated map.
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

    /// Runs a step that can be repeated on all keys, in batches of bounded size.
    pub(super) fn pass(
        &self,
        verb: &str,
        keys: &mut [Key],
        step: impl Fn(&mut Clients, &mut [Key]) -> Result<()> + Sync,
    ) -> Result<()> {
        let (total, done) = (keys.len(), AtomicUsize::new(0));
        let progress = Progress::new(self.report);
        let chunks = keys.chunks_mut(total.div_ceil(THREADS).clamp(16, BATCH_KEYS_MAX));
        let mut chunks = Vec::from_iter(chunks.enumerate());
        // Neighbours belong to the same shard, so take them far apart.
        chunks.sort_by_key(|(index, _)| index.reverse_bits());
        let (threads, chunks) = (chunks.len().min(THREADS), Mutex::new(chunks));
        let next = || lock(&chunks).pop();
        let work = || {
            while let Some((_, mut rest)) = next() {
                self.insist(|clients| measure(&mut clients.source, rest))?;
                while let Some(batch) = split_batch(&mut rest) {
                    self.insist(|clients| step(clients, batch))?;
                    let done = done.fetch_add(batch.len(), Relaxed) + batch.len();
                    progress.show(format_args!("{verb}: {done} of {total} keys"));
                }
            }
            anyhow::Ok(())
        };
        let work = || work().inspect_err(|_| lock(&chunks).clear());
        thread::scope(|scope| {
            let threads = Vec::from_iter((0..threads).map(|_| scope.spawn(work)));
            let mut results = threads.into_iter().map(|thread| thread.join());
            results.try_for_each(|it| it.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })
    }
}

fn split_batch<'a>(keys: &mut &'a mut [Key]) -> Option<&'a mut [Key]> {
    let mut bytes = 0;
    let fitting = keys.iter().take_while(|key| {
        bytes += key.name(End::Source).len() + PAGE_BYTES.min(key.size.unwrap_or(0) as usize);
        bytes <= BATCH_BYTES_MAX
    });
    let len = fitting.count().max(1);
    keys.split_off_mut(..len)
}
