//! openraft's log: a queue in memory, and a journal that a thread of its own syncs.
//!
//! No node restarts, so the journal is never read, and has neither checksums nor votes.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::{io, iter, thread};

use anyhow::Result;
use bench_floor::Disk;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{LogState, RaftLogReader};

use super::{Stored, Types, lock};

/// This holds the commands of all clients several times.
const WRITE_BYTES_MAX: usize = 1 << 20;
/// An encoded command fits into this, so that a record is allocated once.
const ENTRY_BYTES: usize = 32;

#[derive(Default)]
struct Log {
    entries: VecDeque<EntryOf<Types>>,
    purged: Option<LogIdOf<Types>>,
    vote: Option<VoteOf<Types>>,
}

impl Log {
    /// The number of entries before this index.
    fn position(&self, index: u64) -> usize {
        let first = self.purged.map_or(0, |id| id.index + 1);
        (index.saturating_sub(first) as usize).min(self.entries.len())
    }
}

/// Encoded entries, and the callback that reports them as durable.
type Record = (Vec<u8>, IOFlushed<Types>);

#[derive(Clone)]
pub(super) struct Storage {
    log: Arc<Mutex<Log>>,
    journal: mpsc::Sender<Record>,
}

impl Storage {
    /// Starts the journal's thread, which counts its writes in `syncs`.
    pub(super) fn create(directory: &Path, syncs: Arc<AtomicU64>) -> Result<Self> {
        let disk = Disk::create(directory, WRITE_BYTES_MAX)?;
        let (journal, records) = mpsc::channel();
        thread::spawn(move || write_records(disk, &records, &syncs));
        let log = Arc::default();
        Ok(Storage { log, journal })
    }
}

/// Group commit: all records that wait become durable with one write.
fn write_records(mut disk: Disk, records: &mpsc::Receiver<Record>, syncs: &AtomicU64) {
    let (mut bytes, mut callbacks) = (Vec::new(), Vec::new());
    while let Ok(first) = records.recv() {
        for (record, callback) in iter::once(first).chain(records.try_iter()) {
            bytes.extend(record);
            callbacks.push(callback);
        }
        let written = bytes.chunks(WRITE_BYTES_MAX).try_for_each(|chunk| {
            disk.buffer()[..chunk.len()].copy_from_slice(chunk);
            syncs.fetch_add(1, Ordering::Relaxed);
            disk.write(chunk.len()).map_err(|error| error.to_string())
        });
        bytes.clear();
        for callback in callbacks.drain(..) {
            callback.io_completed(written.clone().map_err(io::Error::other));
        }
    }
}

impl RaftLogReader<Types> for Storage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Stored<Vec<EntryOf<Types>>> {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let log = lock(&self.log);
        let entries = log.entries.range(log.position(start)..log.position(end));
        Ok(entries.cloned().collect())
    }

    async fn read_vote(&mut self) -> Stored<Option<VoteOf<Types>>> {
        Ok(lock(&self.log).vote)
    }
}

impl RaftLogStorage<Types> for Storage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        let log = lock(&self.log);
        Ok(LogState {
            last_purged_log_id: log.purged,
            last_log_id: log.entries.back().map(|it| it.log_id).or(log.purged),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Stored<()> {
        lock(&self.log).vote = Some(*vote);
        Ok(())
    }

    async fn append<I: IntoIterator<Item = EntryOf<Types>> + Send>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> Stored<()> {
        let (mut log, entries) = (lock(&self.log), entries.into_iter());
        let mut record = Vec::with_capacity(entries.size_hint().0 * ENTRY_BYTES);
        for entry in entries {
            postcard::to_extend(&entry, &mut record).map_err(io::Error::other)?;
            log.entries.push_back(entry);
        }
        let sent = self.journal.send((record, flushed));
        sent.map_err(|_| io::Error::other("the journal's thread has ended"))
    }

    async fn truncate_after(&mut self, last_kept: Option<LogIdOf<Types>>) -> Stored<()> {
        let mut log = lock(&self.log);
        let kept = log.position(last_kept.map_or(0, |id| id.index + 1));
        log.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, last_removed: LogIdOf<Types>) -> Stored<()> {
        let mut log = lock(&self.log);
        let removed = log.position(last_removed.index + 1);
        log.entries.drain(..removed);
        log.purged = Some(last_removed);
        Ok(())
    }
}
