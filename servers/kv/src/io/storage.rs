//! The storage threads, with their requests and completions.
//!
//! A sync takes milliseconds and must not block the node, so a dedicated thread appends records to
//! the journal (the write-ahead log) in order, and reports each one as [`Done`]. While it is busy,
//! the node batches the next write (group commit). A second thread runs the [`Job`]s, which must
//! not delay any write. Each snapshot is saved or loaded on a thread of its own, because that takes
//! seconds.
//!
//! The replication engine holds the [`Storage`] handle. The *map* that a snapshot saves is the
//! replicated key-value state. `data` opens and creates the directory, `layout` lists its files,
//! `journal` writes the log, `index` and `reader` find old entries in it, and `snapshots` keeps the
//! snapshot files. `legacy` migrates older layouts.
//!
//! # A full disk
//!
//! The journal keeps a *reserve*: a file that only occupies space. When the disk fills up, that
//! file is deleted, and the node is *on reserve*. It then takes only deletions, and saves a
//! snapshot so that it can drop old journal segments. This ends once the reserve can be created
//! again.

#[cfg(test)]
mod contract;
mod data;
mod disk;
#[cfg(test)]
mod full_disk;
pub mod history;
mod index;
mod journal;
mod layout;
mod legacy;
#[cfg(test)]
mod long_log;
pub(crate) mod offset;
mod reader;
mod snapshots;
mod source;
#[cfg(test)]
mod tests;
mod trouble;
mod watched;

use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicBool, AtomicU64};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use node_io::journal::Position;
use raft_core::{EntryId, Snapshot};
use tokio::sync::mpsc as channel;

use crate::base::lock;
use crate::base::threads::{Queue, Thread};
use crate::base::watch::Instant;
use crate::state::store::{Frozen, Store};
pub use data::{DataDirectory, NewDirectory, Opened, identity};
pub use disk::Disk;
pub use index::{Base, CUT_SIZE, Format, Index, Plan};
pub use journal::{Failure, Journal};
pub(crate) use layout::{AMNESIA, JOINING};
use reader::Reader;
pub use reader::StoredEntries;
use snapshots::Incoming;
pub use snapshots::Snapshots;
pub use source::Source;
pub use trouble::Trouble;

/// The message for the server's log and for clients while [`Storage::is_on_reserve`].
pub const ON_RESERVE: &str =
    "the disk is full, and what is left is kept for deletions; free some space, or delete keys";

/// How often the free space is measured, and a node on a full disk tries to restore its reserve.
const RESERVE_INTERVAL: Duration = Duration::from_millis(500);

/// How often a failed [`Job::Store`] is tried again.
const STORE_INTERVAL: Duration = Duration::from_secs(2);

/// File work other than a log write.
#[derive(Debug)]
pub enum Job {
    /// Reads old entries from the journal, for a member that is catching up.
    ReadEntries {
        /// Where the entries are in the journal.
        plan: Plan,
        /// The index of the entry that they follow.
        after: u64,
        /// The limit on their total size. The first entry is read even if it is longer.
        bytes_max: usize,
    },
    /// Deletes the snapshots and journal records that a newer snapshot has made obsolete.
    Prune {
        /// The snapshot after which the log is kept.
        first: Snapshot,
        /// The position of the full record (one that depends on no earlier record) that was written
        /// at that snapshot's last entry. The journal is dropped up to there.
        position: Position,
        /// The newest snapshot.
        latest: Snapshot,
    },
    /// Stores a chunk of a snapshot that another node sends. Only one chunk is pending at a time.
    Chunk {
        /// The snapshot that the chunk belongs to.
        snapshot: Snapshot,
        /// The chunk's offset in the snapshot.
        offset: u64,
        /// The contents of the chunk.
        data: Vec<u8>,
    },
    /// Replaces the contents of the small file with this name. After a failure it is tried again.
    Store(&'static str, Vec<u8>),
}

/// A completion from the storage threads.
#[derive(Debug)]
pub enum Done {
    /// An append has ended. The record's buffer is returned for reuse.
    Appended(Vec<u8>, Result<Position, Failure>),
    /// The result of a [`Job::Chunk`]. After the last chunk, the snapshot is verified and durable.
    Stored(anyhow::Result<()>),
    /// The result of a [`Job::ReadEntries`].
    EntriesRead(anyhow::Result<StoredEntries>),
    /// The result of [`Storage::load`].
    Loaded(anyhow::Result<Box<Store>>),
    /// The result of [`Storage::save`].
    Saved(io::Result<Snapshot>),
}

/// The engine's handle to the storage threads.
#[derive(Debug)]
pub struct Storage {
    /// The queue of the thread that appends to the journal.
    records: Queue<Vec<u8>>,
    /// The queue of the thread that runs jobs.
    jobs: Queue<Job>,
    done: channel::UnboundedSender<Done>,
    snapshots: Snapshots,
    /// Weak, because the two threads own the journal, which is closed when they end.
    journal: Weak<Mutex<Journal>>,
    usage: Arc<Usage>,
    /// The thread that last saved a snapshot, which may still hold the frozen (point-in-time) map.
    saver: Option<Thread>,
}

/// The state of the disk. It is kept in atomics because the engine must not wait for the journal's
/// lock.
#[derive(Debug, Default)]
struct Usage {
    is_on_reserve: AtomicBool,
    /// The disk is full, and a snapshot would free the journal's segments.
    needs_snapshot: AtomicBool,
    /// A snapshot is being saved. The reserve is not restored meanwhile, because the snapshot may
    /// need its space.
    is_saving: AtomicBool,
    /// The last snapshot failed for lack of space. The node then counts as on reserve, because a
    /// longer log would leave even less space.
    is_save_stuck: AtomicBool,
    /// The offset of the group's time is only in memory, so a restart could expire keys early.
    is_offset_unstored: AtomicBool,
    free_bytes: AtomicU64,
}

impl Usage {
    /// Copies the journal's state, so that it can be read without the lock.
    fn update_from(&self, journal: &Journal) {
        self.is_on_reserve.store(journal.is_on_reserve(), Relaxed);
    }
}

impl Storage {
    /// Starts the threads. The receiver yields their completions.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn start(
        mut journal: Journal,
        snapshots: Snapshots,
        index: &Index,
    ) -> io::Result<(Self, channel::UnboundedReceiver<Done>)> {
        let (done, reports) = channel::unbounded_channel();

        let usage = Arc::new(Usage::default());
        journal.restore_reserve();
        usage.update_from(&journal);
        usage.free_bytes.store(snapshots.free_bytes(), Relaxed);

        let mut reader = journal.reader(index.format);
        let writer = Worker {
            journal: Arc::new(Mutex::new(journal)),
            snapshots: snapshots.clone(),
            usage: Arc::clone(&usage),
            done: done.clone(),
        };
        let journal = Arc::downgrade(&writer.journal);
        let job_runner = writer.clone();
        let mut checked = Instant::now();
        let records = Queue::spawn("storage", RESERVE_INTERVAL, move |record| {
            if let Some(record) = record {
                writer.append(record);
            }
            if checked.elapsed() >= RESERVE_INTERVAL {
                writer.check_reserve();
                checked = Instant::now();
            }
        })?;
        let mut incoming = Incoming::default();
        let mut unstored = BTreeMap::new();
        let mut retried = Instant::now();
        let jobs = Queue::spawn("files", STORE_INTERVAL, move |job| {
            if let Some(job) = job {
                job_runner.run(job, &mut reader, &mut incoming, &mut unstored);
            }
            // Writes may wait for a retry, so a steady flow of other jobs must not put it off.
            if retried.elapsed() >= STORE_INTERVAL {
                retried = Instant::now();
                for (name, bytes) in unstored.clone() {
                    job_runner.store(name, bytes, &mut unstored);
                }
            }
        })?;

        let storage = Self {
            records,
            jobs,
            done,
            snapshots,
            journal,
            usage,
            saver: None,
        };
        Ok((storage, reports))
    }

    /// Queues a record for the journal. [`Done::Appended`] reports the result.
    pub fn append(&self, record: Vec<u8>) {
        self.records.send(record);
    }

    /// Queues a job. A [`Job::ReadEntries`] or a [`Job::Chunk`] reports its result as a [`Done`].
    pub fn submit(&self, job: Job) {
        self.jobs.send(job);
    }

    /// Starts to save a snapshot of a map that is applied up to `last`. [`Done::Saved`] reports the
    /// result.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn save(&mut self, frozen: Frozen, last: EntryId) -> io::Result<()> {
        let done = self.done.clone();
        let snapshots = self.snapshots.clone();
        let journal = self.journal.clone();
        let usage = Arc::clone(&self.usage);
        usage.needs_snapshot.store(false, Relaxed);

        let save = move || {
            // The journal is gone if the storage has been closed meanwhile.
            let with_journal =
                |work: fn(&mut Journal)| journal.upgrade().map(|mutex| work(&mut lock(&mutex)));
            usage.is_saving.store(true, Relaxed);
            let mut saved = snapshots.save(&frozen, last);
            if saved.as_ref().is_err_and(journal::is_full) {
                // Retry once with the space of the reserve and the spare segments. If that fails
                // too, take the reserve back for deletions.
                with_journal(Journal::release_space);
                saved = snapshots.save(&frozen, last);
                if saved.is_err() {
                    with_journal(Journal::restore_reserve);
                }
            }
            let is_stuck = saved.as_ref().is_err_and(journal::is_full);
            usage.is_save_stuck.store(is_stuck, Relaxed);
            usage.is_saving.store(false, Relaxed);

            // Release the frozen map before reporting, so that the engine can merge its newer
            // changes into the map without copying it.
            drop(frozen);
            let _ = done.send(Done::Saved(saved));
        };
        self.saver = Some(Thread::spawn("snapshot", None, save)?);
        Ok(())
    }

    /// Frees the `old` map and then loads a snapshot, so that the node never holds both.
    /// [`Done::Loaded`] reports the result.
    ///
    /// # Errors
    /// The file cannot be opened, or a thread cannot be spawned.
    pub fn load(&mut self, snapshot: &Snapshot, old: Store) -> io::Result<()> {
        let source = self.snapshots.open(snapshot)?;
        let done = self.done.clone();
        let saver = self.saver.take();
        let usage = Arc::clone(&self.usage);
        let load = move || {
            drop(old);
            usage.is_save_stuck.store(false, Relaxed);
            let _ = done.send(Done::Loaded(source.load().map(Box::new)));
        };
        // A save in progress shares the old map's memory, so wait for it to end.
        Thread::spawn("load", saver, load).map(drop)
    }

    /// Whether the disk is full, and a snapshot would free the journal's segments.
    pub fn needs_snapshot(&self) -> bool {
        self.usage.needs_snapshot.load(Relaxed) || self.usage.is_save_stuck.load(Relaxed)
    }

    /// The free space of the disk at the last measurement.
    pub fn free_bytes(&self) -> u64 {
        self.usage.free_bytes.load(Relaxed)
    }

    /// Whether the disk is too full for the reserve or for a snapshot. The remaining space is kept
    /// for deletions.
    pub fn is_on_reserve(&self) -> bool {
        self.usage.is_on_reserve.load(Relaxed) || self.usage.is_save_stuck.load(Relaxed)
    }

    /// Whether the last attempt to store the offset of the group's time has failed.
    fn is_offset_unstored(&self) -> bool {
        self.usage.is_offset_unstored.load(Relaxed)
    }

    /// Stores the reason why the node must not run as this member again, so that its next start is
    /// refused.
    pub fn retire(&self, reason: &str) {
        let mut folder = self.snapshots.folder();
        if let Err(error) = node_io::file::store(&mut folder, layout::AMNESIA, reason.as_bytes()) {
            tracing::warn!(
                "do not restart this node, because it cannot store why it stopped: {error}"
            );
        }
    }

    /// The snapshots in the data directory.
    pub fn snapshots(&self) -> &Snapshots {
        &self.snapshots
    }

    /// Waits for the queued records and jobs, and closes the journal.
    pub fn close(self) {
        self.records.close();
        self.jobs.close();
    }
}

/// The state that the two storage threads share.
#[derive(Clone)]
struct Worker {
    journal: Arc<Mutex<Journal>>,
    snapshots: Snapshots,
    usage: Arc<Usage>,
    done: channel::UnboundedSender<Done>,
}

impl Worker {
    fn report(&self, done: Done) {
        // An engine that has ended needs no report.
        let _ = self.done.send(done);
    }

    fn append(&self, record: Vec<u8>) {
        let mut journal = lock(&self.journal);
        let stored = journal.append(&record);
        self.usage.update_from(&journal);
        self.report(Done::Appended(record, stored));
    }

    /// Measures the free space, and tries to restore a missing reserve. If there is no room for it,
    /// asks the engine for a snapshot.
    fn check_reserve(&self) {
        self.usage
            .free_bytes
            .store(self.snapshots.free_bytes(), Relaxed);
        let mut journal = lock(&self.journal);
        if journal.is_on_reserve() && !self.usage.is_saving.load(Relaxed) {
            journal.restore_reserve();
            let is_full = journal.is_on_reserve();
            self.usage.needs_snapshot.store(is_full, Relaxed);
        }
        self.usage.update_from(&journal);
    }

    fn run(
        &self,
        job: Job,
        reader: &mut Reader,
        incoming: &mut Incoming,
        unstored: &mut BTreeMap<&'static str, Vec<u8>>,
    ) {
        match job {
            Job::ReadEntries {
                plan,
                after,
                bytes_max,
            } => self.report(Done::EntriesRead(
                reader.read_entries(&plan, after, bytes_max),
            )),
            Job::Prune {
                first,
                position,
                latest,
            } => {
                self.snapshots.delete_older(&latest, &first);

                // Dropped segments are kept for reuse, but only if they leave room for the next
                // snapshot.
                let has_room = self.snapshots.free_bytes() / 2 > latest.size;
                let reusable_bytes = if has_room { latest.size } else { 0 };
                let mut journal = lock(&self.journal);
                if let Err(error) = journal.drop_before(position, reusable_bytes) {
                    tracing::warn!("the old log stays until the next snapshot: {error}");
                }
                journal.restore_reserve();
                self.usage.update_from(&journal);
            }
            Job::Chunk {
                snapshot,
                offset,
                data,
            } => {
                let stored = self.snapshots.receive(incoming, &snapshot, offset, &data);
                let failure = stored.as_ref().err().and_then(anyhow::Error::downcast_ref);
                if failure.is_some_and(node_io::Error::is_full) {
                    // The transfer will start again, so give it the spare segments' space.
                    let mut journal = lock(&self.journal);
                    journal.release_space();
                    journal.restore_reserve();
                }
                self.report(Done::Stored(stored));
            }
            Job::Store(name, bytes) => self.store(name, bytes, unstored),
        }
    }

    /// Stores a file, or keeps it in `unstored` for the next attempt.
    fn store(
        &self,
        name: &'static str,
        bytes: Vec<u8>,
        unstored: &mut BTreeMap<&'static str, Vec<u8>>,
    ) {
        let folder = &mut self.snapshots.folder();
        let stored = if name == offset::CLOCK {
            let stored = offset::store(folder, &bytes);
            self.usage
                .is_offset_unstored
                .store(stored.is_err(), Relaxed);
            stored
        } else {
            node_io::file::store(folder, name, &bytes)
        };
        let Err(error) = stored else {
            if unstored.remove(name).is_some() {
                tracing::info!("the file `{name}` is stored now");
            }
            return;
        };
        if unstored.insert(name, bytes).is_none() {
            let advice = if name == offset::CLOCK {
                offset::ADVICE
            } else {
                ""
            };
            tracing::warn!("cannot store the file `{name}` yet: {error}{advice}");
        }
    }
}
