//! The on-disk log and its snapshots: when to snapshot, what to retain, and what to send a member.
//!
//! A snapshot is due when the log since the last one is as large as that snapshot, so the bytes
//! written stay in proportion to the bytes stored, `[Ongaro14 §5.1.2]`. Writes do not wait for it,
//! because the window is [cut](super::cuts) without one. An older snapshot and the log after it
//! stay while a connected member needs them, up to a limit.
//!
//! Old entries are read back from the journal for a member that is behind the window.
//!
//! Both engines use this through `Common`. The *journal* is the write-ahead log, the *window* is
//! the log's tail in memory, a *cut* compacts the window, and the *map* is the replicated key-value
//! state.

use std::collections::VecDeque;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use node_io::journal::Position;
use raft_core::{EntryId, Snapshot};
use tracing::{error, info};

use super::metrics::Metrics;
use crate::base::watch::Instant;
use crate::io::storage::{CUT_SIZE, Index, Job, Source, Storage, StoredEntries};
use crate::state::store::Store;

/// The pause after a failed snapshot, in addition to the time that the attempt took.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A snapshot counts as being sent for this long after each chunk.
const SENDING_TIME: Duration = Duration::from_secs(2);
/// The log before the latest snapshot is retained up to the size of this many snapshots or of
/// `RETAINED_WINDOWS` windows, whichever is larger.
const RETAINED_SNAPSHOTS: u64 = 4;
const RETAINED_WINDOWS: u64 = 16;

/// The progress of saving a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Saving {
    Idle,
    /// The map is being written, starting at this time.
    Writing(Instant),
    /// The file is complete, but counts only once the record of its cut is durable.
    Written(Snapshot),
    /// An attempt has failed, and the next one waits until this time.
    Paused(Instant),
}

/// The index of a snapshot's last entry.
fn index_of(snapshot: &Snapshot) -> u64 {
    snapshot.last.index.value()
}

/// An estimate of a map's size that takes no time to compute.
fn map_size(store: &Store) -> u64 {
    store.used_memory() as u64
}

/// Whether a log is long enough to be replaced by a snapshot, or the disk will soon have no room
/// for one: it has less than 1.25 times the last snapshot's size free.
fn is_long(log_bytes: u64, snapshot_bytes: u64, free_bytes: u64) -> bool {
    log_bytes >= snapshot_bytes || free_bytes < snapshot_bytes + snapshot_bytes / 4
}

/// The journal and the snapshots in the data directory.
#[derive(Debug)]
pub(super) struct Log {
    index: Index,
    /// The oldest retained snapshot. The log on disk follows it, and lagging members are sent it.
    first: Snapshot,
    /// The newest snapshot, which a restart would load.
    latest: Snapshot,
    /// Whether pruning is up to date with `first` and `latest`.
    is_pruned: bool,
    saving: Saving,
    /// Why a save has failed since the latest backup began.
    pub(super) save_failure: Option<String>,
    /// The [`map_size`] of the map when it was last saved or loaded.
    map_size: u64,
    /// The entries up to this index are not sent from the journal, for example because they could
    /// not be read. A member that lacks one needs a snapshot.
    withheld: u64,
    /// The fewest bytes of log that make a snapshot due, however small the map is.
    bytes_min: u64,
    /// The capacity of the window.
    window_bytes: u64,
    /// For each journal read in flight: `first` at its start, and the last entry that it asks for.
    reads_in_flight: VecDeque<(Snapshot, u64)>,
    /// The open file of `first`, and when it was read last.
    source: Option<(Source, Instant)>,
    metrics: Rc<Metrics>,
}

impl Log {
    /// Creates the state for a node that starts from `snapshot`. `id` is the node's id.
    pub(super) fn new(
        index: Index,
        snapshot: Snapshot,
        window_bytes: u64,
        id: u64,
        metrics: Rc<Metrics>,
    ) -> Self {
        Self {
            index,
            first: snapshot,
            latest: snapshot,
            is_pruned: false,
            saving: Saving::Idle,
            save_failure: None,
            map_size: 0,
            withheld: 0,
            // About half a window. It varies with the node's id, so that the nodes do not all save
            // at once.
            bytes_min: window_bytes / 2 - window_bytes / 16 * (id % 3),
            window_bytes,
            reads_in_flight: VecDeque::new(),
            source: None,
            metrics,
        }
    }

    pub(super) fn index(&self) -> &Index {
        &self.index
    }

    pub(super) fn latest(&self) -> Snapshot {
        self.latest
    }

    pub(super) fn window_bytes(&self) -> u64 {
        self.window_bytes
    }

    /// Indexes a record that has become durable.
    pub(super) fn appended(&mut self, position: Position, record: &[u8]) {
        self.index.push(position, record);
        if let Some(base) = self.index.cuts().next()
            && base.snapshot.size != CUT_SIZE
            && base.index() > index_of(&self.latest)
        {
            // The snapshot came from another member, so the log before it has a gap.
            self.first = base.snapshot;
            self.latest = base.snapshot;
            self.is_pruned = false;
        }
    }

    /// Whether a frozen map is being written.
    pub(super) fn is_writing(&self) -> bool {
        matches!(self.saving, Saving::Writing(_))
    }

    /// Records the size of the map when it is saved or loaded.
    pub(super) fn record_map_size(&mut self, store: &Store) {
        self.map_size = map_size(store);
    }

    /// Whether to take a snapshot: the log is long enough, the map has shrunk to less than half of
    /// a large snapshot, or a member needs one.
    pub(super) fn is_due(&self, store: &Store, storage: &Storage) -> bool {
        let latest = index_of(&self.latest);
        let size = self.latest.size;
        let bytes = self.index.bytes_since(latest);
        let is_log_long = bytes >= self.bytes_min && is_long(bytes, size, storage.free_bytes());
        let has_shrunk = size >= self.bytes_min && map_size(store) * 2 < self.map_size;
        is_log_long || has_shrunk || latest < self.withheld
    }

    /// Begins to save a map that contains `last`, unless a save is in progress or would gain
    /// nothing. Returns whether it has begun. If so, the next cut must be at `last`.
    pub(super) fn save(&mut self, store: &mut Store, last: EntryId, storage: &mut Storage) -> bool {
        if self.saving != Saving::Idle || last.index <= self.latest.last.index {
            return false;
        }

        info!("saving the map as of entry {}", last.index);
        self.saving = Saving::Writing(Instant::now());
        self.record_map_size(store);
        if let Err(failure) = storage.save(store.freeze(), last) {
            self.saved(Err(failure));
        }
        self.is_writing()
    }

    /// Handles the end of a save.
    pub(super) fn saved(&mut self, saved: io::Result<Snapshot>) {
        let Saving::Writing(start) = self.saving else {
            return;
        };
        self.saving = saved.map(Saving::Written).unwrap_or_else(|failure| {
            // The snapshot referred to data of a slot move between shards, which has been freed
            // meanwhile. That is no fault, so retry at once.
            if failure.kind() == io::ErrorKind::Interrupted {
                info!("a move has overtaken the snapshot, which will begin again");
                return Saving::Paused(Instant::now());
            }
            error!("cannot save the map: {failure}");
            self.metrics.snapshots_failed.inc();
            self.save_failure = Some(failure.to_string());
            Saving::Paused(Instant::now() + RETRY_DELAY + start.elapsed())
        });
    }

    /// Makes a saved snapshot the latest one once its cut is durable, and ends a pause that is
    /// over.
    fn adopt(&mut self, now: Instant) {
        match self.saving {
            Saving::Paused(until) if now >= until => self.saving = Saving::Idle,
            Saving::Written(saved) if self.index.last_cut() >= index_of(&saved) => {
                self.saving = Saving::Idle;
                self.is_pruned = false;
                // A received snapshot or a new Paxos epoch may have made the saved snapshot
                // obsolete.
                let index = index_of(&saved);
                let size = saved.size;
                if index > index_of(&self.latest) && self.index.cut(index).is_some() {
                    info!("the snapshot as of entry {index} has {size} bytes");
                    self.metrics.snapshots_saved.inc();
                    self.latest = saved;
                }
            }
            Saving::Idle | Saving::Writing(_) | Saving::Written(_) | Saving::Paused(_) => {}
        }
    }

    /// Prunes the snapshots and the log that neither this node nor a connected member needs.
    /// `matched` has the last entry of each such member.
    pub(super) fn prune(&mut self, matched: &[u64], storage: &Storage, now: Instant) {
        self.adopt(now);

        // When the disk is nearly full, nothing is retained for other members. With a log size of
        // 0, `is_long` tests the free space.
        let is_tight =
            storage.is_on_reserve() || is_long(0, self.latest.size, storage.free_bytes());
        if self.first != self.latest && (is_tight || !self.keeps_first(matched)) {
            self.first = self.latest;
            self.is_pruned = false;
        }

        // An open file is closed once its snapshot is replaced, or is no longer being sent.
        let first = self.first;
        let latest = self.latest;
        let is_unused = |(source, at): &mut (Source, Instant)| {
            source.snapshot() != first || now >= *at + SENDING_TIME
        };
        if let Some((source, _)) = self.source.take_if(is_unused) {
            source.close();
        }

        // Delete the obsolete files, once after each change of the snapshots.
        if !core::mem::replace(&mut self.is_pruned, true)
            && let Some(position) = self.index.drop_until(index_of(&first))
        {
            storage.submit(Job::Prune {
                first,
                position,
                latest,
            });
        }
    }

    /// Whether the older snapshot and the log after it are still needed, and within the limit.
    fn keeps_first(&self, matched: &[u64]) -> bool {
        let first = index_of(&self.first);
        let latest = index_of(&self.latest);
        let retained = self
            .index
            .bytes_since(first)
            .saturating_sub(self.index.bytes_since(latest));
        let size = self.first.size.max(self.latest.size);
        let is_bounded =
            retained <= (RETAINED_SNAPSHOTS * size).max(RETAINED_WINDOWS * self.window_bytes);

        let is_needed = self.source.is_some() || matched.iter().any(|index| *index < latest);
        is_needed && is_bounded && first >= self.withheld
    }

    /// Stops sending the entries up to `index`. A member that lacks one gets a snapshot that
    /// contains them.
    pub(super) fn withhold(&mut self, index: u64) {
        self.withheld = self.withheld.max(index);
    }

    /// Whether a member that holds the log up to the index `after` can get the rest from the
    /// journal.
    pub(super) fn reaches(&self, after: u64) -> bool {
        after >= index_of(&self.first).max(self.withheld)
    }

    /// The snapshot for other members, unless one has to be saved first.
    pub(super) fn sendable(&self) -> Option<Snapshot> {
        Some(self.first).filter(|first| first.size > 0 && index_of(first) >= self.withheld)
    }

    /// Reads a chunk of the [sendable](Self::sendable) snapshot. Returns `None` if there is no such
    /// chunk, or the file is damaged; a damaged snapshot is then replaced.
    pub(super) fn chunk(
        &mut self,
        offset: u64,
        len_max: u64,
        storage: &Storage,
    ) -> Option<Vec<u8>> {
        let first = self.sendable()?;
        let len = first.size.checked_sub(offset)?.min(len_max);
        let mut chunk = vec![0; usize::try_from(len).ok()?];

        let source = match self.source.take() {
            Some((source, _)) if source.snapshot() == first => Ok(source),
            Some(_) | None => storage.snapshots().open(&first),
        };
        let read = source.and_then(|source| {
            let (source, _) = self.source.insert((source, Instant::now()));
            source.read(offset, &mut chunk)
        });

        if let Err(failure) = read {
            error!("cannot send the snapshot: {failure}");
            // This stops sending the snapshot, and makes a new one due if no later one exists.
            self.withhold(index_of(&first) + 1);
            return None;
        }
        Some(chunk)
    }

    /// Begins to read the entries after `after` up to `last`, which the log must
    /// [reach](Self::reaches). The entry at `after` is read too, unless a snapshot ends there.
    /// Reads complete in the order in which they began.
    pub(super) fn read_entries(
        &mut self,
        after: u64,
        last: u64,
        bytes_max: usize,
        storage: &Storage,
    ) {
        let plan = self.index.plan(after.max(index_of(&self.first) + 1), last);
        self.reads_in_flight.push_back((self.first, last));
        storage.submit(Job::ReadEntries {
            plan,
            after,
            bytes_max,
        });
    }

    /// Handles the end of the oldest journal read, and returns its entries if they were read.
    pub(super) fn finish_read(
        &mut self,
        stored: anyhow::Result<StoredEntries>,
    ) -> Option<StoredEntries> {
        let (first, last) = self.reads_in_flight.pop_front()?;
        // If `first` has moved meanwhile, the entries may just have been pruned, which is no fault.
        if let Err(failure) = &stored
            && first == self.first
        {
            error!("cannot send the log, and sends a snapshot instead: {failure:#}");
            self.withhold(last);
        }
        stored.ok()
    }
}

#[test]
fn the_log_does_not_take_the_room_of_the_next_snapshot() {
    // The log size at which a snapshot is due, on a disk of this size that holds a snapshot of 100
    // bytes.
    let due_at = |disk: u64| (0..).find(|log| is_long(*log, 100, disk - 100 - log));
    assert_eq!([1000, 250, 210].map(due_at), [100, 26, 0].map(Some));
}
