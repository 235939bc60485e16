//! The thread that makes things durable, and what it is asked and says.
//!
//! A sync takes milliseconds in which the node must not stand still, so a thread of its own stores one
//! thing after the other and reports. While it is busy with one write of the Raft node, the node gathers
//! what will be the next: group commit. Maps are saved by yet another thread, because that takes seconds.

#[cfg(test)]
mod contract;
mod data;
#[cfg(test)]
mod full_disk;
pub mod history;
mod journal;
mod layout;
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
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use raft_core::{EntryId, Snapshot};
use tokio::sync::mpsc as channel;

use crate::state::store::{Frozen, Store};
pub use data::{DataDirectory, NewDirectory, identity};
pub use journal::{Failure, Journal};
use snapshots::Incoming;
pub use snapshots::Snapshots;
pub use source::Source;
pub use trouble::Trouble;

/// What the log and clients are told while [`Storage::is_on_reserve`].
pub const ON_RESERVE: &str =
    "the disk is full, and what is left is kept for deletions; free some space, or delete keys";

/// How often a node on a full disk compacts its journal and looks for room.
const RESERVE_INTERVAL: Duration = Duration::from_millis(500);

/// The most memory that a record keeps once it is written.
const RECORD_KEPT_BYTES_MAX: usize = 1024 * 1024;

/// Something to be stored.
#[derive(Debug)]
pub enum Job {
    /// A write of the node. There is one at a time.
    Append {
        /// Its record.
        record: Vec<u8>,
        /// If the record begins anew: the snapshot that counts from then on.
        anew: Option<Snapshot>,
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

/// What became of it.
#[derive(Debug)]
pub enum Done {
    /// A write ended; the buffer comes back to be used again.
    Appended(Vec<u8>, Result<(), Failure>),
    /// A piece is stored; the last one comes with the map that the snapshot holds.
    Stored(Snapshot, anyhow::Result<Option<Box<Store>>>),
    /// The map is saved.
    Saved(io::Result<Snapshot>),
}

/// The threads that store things.
#[derive(Debug)]
pub struct Storage {
    jobs: mpsc::Sender<Job>,
    done: channel::UnboundedSender<Done>,
    snapshots: Snapshots,
    /// The storage thread owns it, and closes it when it ends.
    journal: Weak<Mutex<Journal>>,
    usage: Arc<Usage>,
    thread: JoinHandle<()>,
}

/// How the disk is used, for the engine, which must not wait for the journal's lock.
#[derive(Debug, Default)]
struct Usage {
    journal_growth: AtomicU64,
    is_on_reserve: AtomicBool,
    /// The disk is full, and a snapshot would free the journal's segments.
    needs_snapshot: AtomicBool,
    /// The reserve is not taken back while a snapshot may need it.
    is_saving: AtomicBool,
}

impl Usage {
    fn follow(&self, journal: &Journal) {
        self.journal_growth.store(journal.growth(), Relaxed);
        self.is_on_reserve.store(journal.is_on_reserve(), Relaxed);
    }
}

fn lock(journal: &Mutex<Journal>) -> MutexGuard<'_, Journal> {
    journal.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Storage {
    /// Starts the thread. What it has done comes out of the receiver.
    ///
    /// # Errors
    /// The system gives no thread.
    pub fn start(
        mut journal: Journal,
        snapshots: Snapshots,
    ) -> io::Result<(Self, channel::UnboundedReceiver<Done>)> {
        let (jobs, queue) = mpsc::channel();
        let (done, reports) = channel::unbounded_channel();
        let usage = Arc::new(Usage::default());
        journal.restore_reserve();
        usage.follow(&journal);
        let worker = Worker {
            journal: Arc::new(Mutex::new(journal)),
            snapshots: snapshots.clone(),
            incoming: Incoming::default(),
            usage: Arc::clone(&usage),
        };
        let (journal, sender) = (Arc::downgrade(&worker.journal), done.clone());
        let thread = thread::Builder::new().name("storage".into());
        let storage = Self {
            jobs,
            done,
            snapshots,
            journal,
            usage,
            thread: thread.spawn(move || worker.run(&queue, &sender))?,
        };
        Ok((storage, reports))
    }

    /// Hands over something to be stored; the report comes later.
    pub fn submit(&self, job: Job) {
        // The thread ends only when this sender does.
        let _ = self.jobs.send(job);
    }

    /// Saves a map that has everything up to `last`; the report comes later.
    ///
    /// # Errors
    /// The system gives no thread.
    pub fn save(&self, frozen: Frozen, last: EntryId) -> io::Result<()> {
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
            usage.is_saving.store(false, Relaxed);
            // Before the report, so that the map can be merged without a copy.
            drop(frozen);
            let _ = done.send(Done::Saved(saved));
        };
        thread::Builder::new()
            .name("snapshot".into())
            .spawn(save)
            .map(drop)
    }

    /// Whether the journal should be compacted, because the disk is full or because it has grown by
    /// `bytes` and by the size of the `latest` snapshot. Each batch takes at least a block, so under
    /// lone writes it grows much faster than the log in memory.
    pub fn needs_snapshot(&self, bytes: u64, latest: &Snapshot) -> bool {
        self.usage.needs_snapshot.load(Relaxed)
            || self.usage.journal_growth.load(Relaxed) >= bytes.max(latest.size)
    }

    /// Whether the disk is full but for the reserve, which only deletions and snapshots may use.
    pub fn is_on_reserve(&self) -> bool {
        self.usage.is_on_reserve.load(Relaxed)
    }

    /// Stores why the node must not run as this member again, so that its next start is refused.
    pub fn retire(&self, reason: &str) {
        let mut folder = self.snapshots.folder();
        if let Err(error) = node_io::file::store(&mut folder, layout::AMNESIA, reason.as_bytes()) {
            tracing::warn!(
                "do not restart this node, because it cannot store why it ends: {error}"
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
        drop(self.jobs);
        let _ = self.thread.join();
    }
}

/// What the storage thread owns.
struct Worker {
    journal: Arc<Mutex<Journal>>,
    snapshots: Snapshots,
    incoming: Incoming,
    usage: Arc<Usage>,
}

impl Worker {
    fn run(mut self, queue: &mpsc::Receiver<Job>, done: &channel::UnboundedSender<Done>) {
        let mut checked = Instant::now();
        loop {
            match queue.recv_timeout(RESERVE_INTERVAL) {
                // An engine that has ended needs no report.
                Ok(job) => drop(done.send(self.work(job))),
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
        let mut journal = lock(&self.journal);
        if journal.is_on_reserve() && !self.usage.is_saving.load(Relaxed) {
            journal.restore_reserve();
            let is_full = journal.is_on_reserve();
            self.usage.needs_snapshot.store(is_full, Relaxed);
        }
        self.usage.follow(&journal);
    }

    fn work(&mut self, job: Job) -> Done {
        match job {
            Job::Append { mut record, anew } => {
                let mut journal = lock(&self.journal);
                let stored = match anew {
                    None => journal.append(&record),
                    Some(snapshot) => journal.replace(&record).map(|()| {
                        self.snapshots.delete_older(&snapshot);
                        journal.restore_reserve();
                    }),
                };
                self.usage.follow(&journal);
                // Its memory is used for the next one, but few records are this large.
                if record.capacity() > RECORD_KEPT_BYTES_MAX {
                    record = Vec::new();
                }
                Done::Appended(record, stored)
            }
            Job::Piece {
                snapshot,
                offset,
                data,
            } => {
                let stored = self
                    .snapshots
                    .receive(&mut self.incoming, &snapshot, offset, &data);
                Done::Stored(snapshot, stored.map(|store| store.map(Box::new)))
            }
        }
    }
}
