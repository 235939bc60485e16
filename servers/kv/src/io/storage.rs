//! The storage threads, with their requests and completions.
//!
//! A sync takes milliseconds and must not block the node, so a dedicated thread performs writes in
//! order and reports each one. While it is busy, the Raft node batches the next write (group
//! commit). A second thread runs the [`Job`]s, which must not delay any write. Each snapshot is
//! saved or loaded on a thread of its own, because that takes seconds.

#[cfg(test)]
mod contract;
mod data;
#[cfg(test)]
mod full_disk;
pub mod history;
mod index;
mod journal;
mod layout;
#[cfg(test)]
mod long_log;
mod reader;
mod released;
mod snapshots;
mod source;
#[cfg(test)]
mod tests;
mod trouble;
mod watched;

use core::sync::atomic::Ordering::Relaxed;
use core::sync::atomic::{AtomicBool, AtomicU64};
use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use node_io::journal::Position;
use raft_core::{EntryId, Snapshot};
use tokio::sync::mpsc as channel;

use crate::base::lock;
use crate::state::store::{Frozen, Store};
pub use data::{DataDirectory, NewDirectory, Opened, identity};
pub use index::{Base, CUT_SIZE, Format, Index, Plan};
pub use journal::{Failure, Journal};
pub(crate) use layout::{AMNESIA, JOINING};
pub use reader::Loan;
use reader::Reader;
use snapshots::Incoming;
pub use snapshots::Snapshots;
pub use source::Source;
pub use trouble::Trouble;

/// What the log and clients are told while [`Storage::is_on_reserve`].
pub const ON_RESERVE: &str =
    "the disk is full, and what is left is kept for deletions; free some space, or delete keys";

/// How often a node on a full disk compacts its journal and looks for room.
const RESERVE_INTERVAL: Duration = Duration::from_millis(500);

/// File work other than a log write.
#[derive(Debug)]
pub enum Job {
    /// Reads entries for a member that catches up.
    Lend {
        /// Where they are.
        plan: Plan,
        /// The entry that they follow.
        after: u64,
        /// Their size at most, unless the first is longer.
        bytes_max: usize,
    },
    /// Deletes what a newer snapshot has made obsolete.
    Prune {
        /// The snapshot that the log is to follow.
        first: Snapshot,
        /// The record of its cut.
        position: Position,
        /// The newest snapshot.
        latest: Snapshot,
    },
    /// A piece of a snapshot that another node sends. There is one at a time.
    Piece {
        /// The snapshot it belongs to.
        snapshot: Snapshot,
        /// Where in it.
        offset: u64,
        /// Its bytes.
        data: Vec<u8>,
    },
}

/// A completion from the storage threads.
#[derive(Debug)]
pub enum Done {
    /// A write ended; the buffer comes back to be used again.
    Appended(Vec<u8>, Result<Position, Failure>),
    /// A piece is stored. With the last one the snapshot is checked and durable.
    Stored(anyhow::Result<()>),
    /// Entries are read.
    Lent(anyhow::Result<Loan>),
    /// A map is loaded.
    Loaded(anyhow::Result<Box<Store>>),
    /// The map is saved.
    Saved(io::Result<Snapshot>),
}

/// The storage threads.
#[derive(Debug)]
pub struct Storage {
    records: mpsc::Sender<Vec<u8>>,
    jobs: mpsc::Sender<Job>,
    done: channel::UnboundedSender<Done>,
    snapshots: Snapshots,
    /// The two threads own it, and close it when they end.
    journal: Weak<Mutex<Journal>>,
    usage: Arc<Usage>,
    threads: [JoinHandle<()>; 2],
    /// The thread that has saved a map last, and may still hold it.
    saver: Option<JoinHandle<()>>,
}

/// How the disk is used, for the engine, which must not wait for the journal's lock.
#[derive(Debug, Default)]
struct Usage {
    is_on_reserve: AtomicBool,
    /// The disk is full, and a snapshot would free the journal's segments.
    needs_snapshot: AtomicBool,
    /// The reserve is not taken back while a snapshot may need it.
    is_saving: AtomicBool,
    /// The last snapshot has found no room. A longer log would leave even less.
    is_save_stuck: AtomicBool,
    free_bytes: AtomicU64,
}

impl Usage {
    fn follow(&self, journal: &Journal) {
        self.is_on_reserve.store(journal.is_on_reserve(), Relaxed);
    }
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().name(name.into()).spawn(work)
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
        let (records, record_queue) = mpsc::channel();
        let (jobs, job_queue) = mpsc::channel();
        let (done, reports) = channel::unbounded_channel();
        let usage = Arc::new(Usage::default());
        journal.restore_reserve();
        usage.follow(&journal);
        usage.free_bytes.store(snapshots.free_bytes(), Relaxed);
        let reader = journal.reader(index.format);
        let writer = Worker {
            journal: Arc::new(Mutex::new(journal)),
            snapshots: snapshots.clone(),
            usage: Arc::clone(&usage),
            done: done.clone(),
        };
        let (journal, other) = (Arc::downgrade(&writer.journal), writer.clone());
        let threads = [
            spawn("storage", move || writer.write(&record_queue))?,
            spawn("files", move || other.work(job_queue, reader))?,
        ];
        let storage = Self {
            records,
            jobs,
            done,
            snapshots,
            journal,
            usage,
            threads,
            saver: None,
        };
        Ok((storage, reports))
    }

    /// Hands over a record for the journal; the report comes later.
    pub fn append(&self, record: Vec<u8>) {
        // The thread ends only when this sender does.
        let _ = self.records.send(record);
    }

    /// Hands over a job; the report comes later.
    pub fn submit(&self, job: Job) {
        // The thread ends only when this sender does.
        let _ = self.jobs.send(job);
    }

    /// Saves a map that has everything up to `last`; the report comes later.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn save(&mut self, frozen: Frozen, last: EntryId) -> io::Result<()> {
        let (done, snapshots) = (self.done.clone(), self.snapshots.clone());
        let (journal, usage) = (self.journal.clone(), Arc::clone(&self.usage));
        usage.needs_snapshot.store(false, Relaxed);
        let save = move || {
            let with_journal =
                |work: fn(&mut Journal)| journal.upgrade().map(|it| work(&mut lock(&it)));
            usage.is_saving.store(true, Relaxed);
            let mut saved = snapshots.save(&frozen, last);
            if saved.as_ref().is_err_and(journal::is_full) {
                with_journal(Journal::release_space);
                saved = snapshots.save(&frozen, last);
                if saved.is_err() {
                    with_journal(Journal::restore_reserve);
                }
            }
            usage
                .is_save_stuck
                .store(saved.as_ref().is_err_and(journal::is_full), Relaxed);
            usage.is_saving.store(false, Relaxed);
            // Before the report, so that the map can be merged without a copy.
            drop(frozen);
            let _ = done.send(Done::Saved(saved));
        };
        self.saver = Some(spawn("snapshot", save)?);
        Ok(())
    }

    /// Frees a map and then loads a snapshot, so that the node never holds both. The report comes later.
    ///
    /// # Errors
    /// The file cannot be opened, or a thread cannot be spawned.
    pub fn load(&mut self, snapshot: &Snapshot, old: Store) -> io::Result<()> {
        let source = self.snapshots.open(snapshot)?;
        let (done, saver) = (self.done.clone(), self.saver.take());
        let usage = Arc::clone(&self.usage);
        let load = move || {
            drop((saver.map(JoinHandle::join), old));
            usage.is_save_stuck.store(false, Relaxed);
            let _ = done.send(Done::Loaded(source.load().map(Box::new)));
        };
        spawn("load", load).map(drop)
    }

    /// Whether the disk is full, and a snapshot would free the journal's segments.
    pub fn needs_snapshot(&self) -> bool {
        self.usage.needs_snapshot.load(Relaxed) || self.usage.is_save_stuck.load(Relaxed)
    }

    /// The free space of the disk, a moment ago.
    pub fn free_bytes(&self) -> u64 {
        self.usage.free_bytes.load(Relaxed)
    }

    /// Whether the disk is too full for the reserve or for a snapshot. What is left is kept for deletions.
    pub fn is_on_reserve(&self) -> bool {
        self.usage.is_on_reserve.load(Relaxed) || self.usage.is_save_stuck.load(Relaxed)
    }

    /// Stores why the node must not run as this member again, so that its next start is refused.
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

    /// How much room the data directory takes.
    pub fn bytes_on_disk(&self) -> u64 {
        self.snapshots.bytes_on_disk()
    }

    /// Finishes what was handed over and closes the journal.
    pub fn close(self) {
        drop((self.records, self.jobs));
        let _ = self.threads.map(JoinHandle::join);
    }
}

/// What the two threads share.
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

    fn write(self, queue: &mpsc::Receiver<Vec<u8>>) {
        let mut checked = Instant::now();
        loop {
            match queue.recv_timeout(RESERVE_INTERVAL) {
                Ok(record) => {
                    let mut journal = lock(&self.journal);
                    let stored = journal.append(&record);
                    self.usage.follow(&journal);
                    self.report(Done::Appended(record, stored));
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if checked.elapsed() >= RESERVE_INTERVAL {
                self.check_reserve();
                checked = Instant::now();
            }
        }
    }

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
        self.usage.follow(&journal);
    }

    fn work(self, queue: mpsc::Receiver<Job>, mut reader: Reader) {
        let mut incoming = Incoming::default();
        for job in queue {
            match job {
                Job::Lend {
                    plan,
                    after,
                    bytes_max,
                } => self.report(Done::Lent(reader.lend(&plan, after, bytes_max))),
                Job::Prune {
                    first,
                    position,
                    latest,
                } => {
                    self.snapshots.delete_older(&latest, &first);
                    // Spare segments must not take the room of the next snapshot.
                    let is_roomy = self.snapshots.free_bytes() / 2 > latest.size;
                    let cycle_bytes = if is_roomy { latest.size } else { 0 };
                    let mut journal = lock(&self.journal);
                    if let Err(error) = journal.drop_before(position, cycle_bytes) {
                        tracing::warn!("the old log stays until the next snapshot: {error}");
                    }
                    journal.restore_reserve();
                    self.usage.follow(&journal);
                }
                Job::Piece {
                    snapshot,
                    offset,
                    data,
                } => {
                    let stored = self
                        .snapshots
                        .receive(&mut incoming, &snapshot, offset, &data);
                    let failure = stored.as_ref().err().and_then(anyhow::Error::downcast_ref);
                    if failure.is_some_and(node_io::Error::is_full) {
                        // The transfer begins again, with the room of the spare segments.
                        let mut journal = lock(&self.journal);
                        journal.release_space();
                        journal.restore_reserve();
                    }
                    self.report(Done::Stored(stored));
                }
            }
        }
    }
}
