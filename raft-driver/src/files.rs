//! File storage: a [`Journal`] and one [snapshot file](node_io::snapshot) per snapshot, in a data
//! directory.
//!
//! Each record is one batch of the journal, so [its guarantees](node_io::journal) hold: recovery
//! finds every acknowledged record or fails, except that damage to the last record after a crash
//! looks like a torn write. After [`Disk::close`], that is detected too.
//!
//! The first start migrates a directory in the format of commit a278bbd8. That release refuses the
//! directory from then on.
//!
//! A server's journal can hold more entries after its last snapshot than its log window does.
//! [`Disk::open`] gives all of them, so a node that opens its directory may need a larger window.

mod cuts;
mod released;
pub(crate) mod snapshots;

use std::io::{self, Result};
use std::path::PathBuf;
use std::string::ToString as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use node_io::journal::{BATCH_BYTES_MAX, Batch, Options, Position, Record, Recovery};
use node_io::snapshot::{Reader, Writer};
pub use node_io::{Directory, Folder};
use node_io::{Error, Journal};
use raft_core::{EntryId, Snapshot};

use crate::network::lock;
use crate::{Disk, Part, State, Stored};

pub(crate) const JOURNAL: &str = "journal";
/// The journal's stream for all records.
const STREAM: u32 = 0;
/// A snapshot is due when the journal is as large as this many segments and as the last snapshot.
const SEGMENTS_PER_SNAPSHOT: u64 = 4;

/// Storage in a directory. Clones share it, so that one can append records, another write
/// snapshots, and a third read. Only the one that was opened, or a later clone of it, may append.
///
/// On a full disk it gives up the journal's reserve, and [asks for a snapshot](Disk::wants_snapshot)
/// so that the journal's space can be reused. If that is not enough, the call fails with
/// [`io::ErrorKind::StorageFull`]. A snapshot that is being received does not use the reserve.
/// Opening needs no free space, unless it migrates.
#[derive(Clone, Debug)]
pub struct Files<D = Folder> {
    journal: Journal<D>,
    options: Options,
    recovery: Option<Recovery>,
    /// The size of the records in the journal, without the rest of their blocks.
    record_bytes: u64,
    /// The snapshot that is being received.
    received: Option<Writer>,
    /// The snapshot that was read last, and [`Shared::snapshot_changes`] when it was opened.
    reader: Option<(Snapshot, u64, Reader)>,
    link: Link,
}

/// The state that the clones of one [`Files`] share.
#[derive(Debug, Default)]
struct Shared {
    /// The position of the journal's last rewrite. The lock is held while journal files may be
    /// created or removed.
    segments: Mutex<Option<Position>>,
    journal_bytes: AtomicU64,
    /// The size of the snapshot that was stored or read last.
    snapshot_bytes: AtomicU64,
    /// The disk has been full since the journal was last rewritten.
    is_short_of_space: AtomicBool,
    /// Counts up when a snapshot file is replaced or removed.
    snapshot_changes: AtomicU64,
}

/// Allocates at its first use, because [`Files::within`] is `const`.
#[derive(Debug)]
struct Link(OnceLock<Arc<Shared>>);

impl Link {
    fn shared(&self) -> &Arc<Shared> {
        self.0.get_or_init(Arc::default)
    }
}

impl Clone for Link {
    fn clone(&self) -> Self {
        Link(Arc::clone(self.shared()).into())
    }
}

/// Keeps the message in the error, because [`Failure`](crate::Failure) prints it with `Debug`.
fn told(error: Error) -> Arc<io::Error> {
    let error = io::Error::from(error);
    Arc::new(io::Error::new(error.kind(), error.to_string()))
}

/// Creates or migrates the journal unless it exists, so that [`Journal::recover`] can open it.
pub(crate) fn prepare_journal<D: Directory>(
    journal: &mut Journal<D>,
) -> std::result::Result<(), Error> {
    if journal.exists()? {
        return Ok(());
    }
    create_journal(journal, &mut |_| {})?;
    journal.close()
}

/// Creates the journal, leaves it open, and gives the records that it has migrated to `each`.
fn create_journal<D: Directory>(
    journal: &mut Journal<D>,
    each: &mut dyn FnMut(&[u8]),
) -> std::result::Result<Recovery, Error> {
    if let Some(bytes) = node_io::file::read(journal.directory(), JOURNAL)? {
        return released::migrate(journal, &bytes, each);
    }
    if snapshots::exist(journal.directory())? {
        return Err(Error::damaged(JOURNAL, 0, "it is missing"));
    }
    journal.create(|_| Ok::<(), Error>(()))?;
    Ok(Recovery::Created)
}

impl Files {
    /// Opens the storage in this directory, which is created if it does not exist.
    ///
    /// # Errors
    ///
    /// An I/O error; [`io::ErrorKind::ResourceBusy`] if another process has locked the directory.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        Ok(Files::within(Folder::open(path)?))
    }
}

impl<D: Directory> Files<D> {
    /// Creates the storage on any implementation of a directory.
    pub const fn within(directory: D) -> Self {
        Self::with_options(directory, Options::new())
    }

    /// Like `within`, with other sizes for the journal. A snapshot is due when the journal is
    /// larger than four segments and than the last snapshot.
    pub const fn with_options(directory: D, options: Options) -> Self {
        Files {
            journal: Journal::new(directory, options),
            options,
            recovery: None,
            record_bytes: 0,
            received: None,
            reader: None,
            link: Link(OnceLock::new()),
        }
    }

    /// The directory.
    pub const fn directory(&mut self) -> &mut D {
        self.journal.directory()
    }

    /// How [`Disk::open`] found the journal. It is `None` before that.
    pub const fn recovery(&self) -> Option<Recovery> {
        self.recovery
    }

    /// Also returns the size of the records.
    fn open_journal(
        &mut self,
        each: &mut dyn FnMut(&[u8]),
    ) -> std::result::Result<(Recovery, u64), Error> {
        if self.journal.exists()? {
            return cuts::recover(&mut self.journal, each);
        }
        let mut record_bytes = 0;
        let recovery = create_journal(&mut self.journal, &mut |record| {
            record_bytes += record.len() as u64;
            each(record);
        })?;
        Ok((recovery, record_bytes))
    }

    fn write(&mut self, batch: &mut Batch, replaces: bool) -> std::result::Result<(), Error> {
        let shared = self.link.shared();
        let mut first = lock(&shared.segments);
        let mut write = |journal: &mut Journal<D>| match replaces {
            true => journal.replace(batch),
            false => journal.append(batch),
        };
        let mut written = write(&mut self.journal);
        if written.as_ref().is_err_and(Error::is_full) {
            tracing::warn!("the disk is full, so the journal uses its reserve; free some space");
            shared.is_short_of_space.store(true, Ordering::SeqCst);
            self.journal.release_space();
            written = write(&mut self.journal);
        }
        let position = written?;
        if replaces {
            *first = Some(position);
            shared.is_short_of_space.store(false, Ordering::SeqCst);
        }
        (shared.journal_bytes).store(self.journal.bytes(), Ordering::SeqCst);
        Ok(())
    }

    /// Whether the records are to be written again as one batch. That bounds the journal of a caller
    /// that never asks [`Disk::wants_snapshot`], such as a wrapper that is older than that method.
    fn is_mostly_padding(&self) -> bool {
        let bytes = self.journal.bytes();
        bytes / 2 > self.journal_bytes_max()
            && bytes / 4 > self.record_bytes
            && !self.link.shared().is_short_of_space.load(Ordering::SeqCst)
            && self.record_bytes < BATCH_BYTES_MAX as u64 / 4
    }

    fn journal_bytes_max(&self) -> u64 {
        let segments = SEGMENTS_PER_SNAPSHOT.saturating_mul(self.options.segment_bytes);
        segments.max(self.link.shared().snapshot_bytes.load(Ordering::SeqCst))
    }

    fn release_space(&mut self) {
        tracing::warn!("the disk is full, so a snapshot uses the reserve; free some space");
        let segments = &self.link.shared().segments;
        let first = lock(segments);
        first
            .iter()
            .for_each(|first| self.journal.note_first(*first));
        self.journal.release_space();
    }

    /// Records that the snapshot files have changed, and that this is the newest one.
    fn note_snapshot(&self, name: &Snapshot) {
        let shared = self.link.shared();
        shared.snapshot_bytes.store(name.size, Ordering::SeqCst);
        shared.snapshot_changes.fetch_add(1, Ordering::SeqCst);
    }

    fn receive(&mut self, part: &Part<'_>) -> std::result::Result<(), Error> {
        let begun = self.received.take();
        let writer = match part.offset {
            0 => Some(Writer::new(snapshots::RECEIVED)),
            offset => begun.filter(|writer| writer.size() == offset),
        };
        let mut writer = writer.ok_or(Error::Misuse("a snapshot chunk came out of order"))?;
        writer.write(self.directory(), part.bytes)?;
        if part.is_last() {
            writer.finish(self.directory(), &snapshots::file_of(&part.of))?;
            self.note_snapshot(&part.of);
        } else {
            self.received = Some(writer);
        }
        Ok(())
    }

    /// Returns whether the snapshot has the size given in its descriptor.
    fn read_snapshot(
        &mut self,
        of: &Snapshot,
        offset: u64,
        into: &mut [u8],
    ) -> std::result::Result<bool, Error> {
        let (shared, directory) = (self.link.shared(), self.journal.directory());
        let changes = shared.snapshot_changes.load(Ordering::SeqCst);
        let reader = match &mut self.reader {
            Some((name, opened, reader)) if name == of && *opened == changes => reader,
            stale => {
                let reader = Reader::open(directory, &snapshots::file_of(of))?;
                shared.snapshot_bytes.store(reader.size(), Ordering::SeqCst);
                &mut stale.insert((*of, changes, reader)).2
            }
        };
        let is_there = reader.size() == of.size;
        if is_there {
            reader.read_at(directory, offset, into)?;
        }
        Ok(is_there)
    }
}

impl<S: State, D: Directory> Disk<S> for Files<D> {
    type Error = Arc<io::Error>;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> std::result::Result<(), Self::Error> {
        (self.received, self.reader) = (None, None);
        let first = &self.link.shared().segments;
        *lock(first) = None;
        let (recovery, record_bytes) = self.open_journal(each).map_err(told)?;
        (self.recovery, self.record_bytes) = (Some(recovery), record_bytes);
        snapshots::remove_leftovers(self.directory());
        let bytes = &self.link.shared().journal_bytes;
        bytes.store(self.journal.bytes(), Ordering::SeqCst);
        Ok(())
    }

    fn append(
        &mut self,
        record: &[&[u8]],
        rewrite: Option<&Snapshot>,
    ) -> std::result::Result<Stored, Self::Error> {
        let mut batch = Batch::new();
        let repacks = rewrite.is_none() && self.is_mostly_padding();
        if repacks {
            let reread = self.journal.close().and_then(|()| {
                let each = |_, record: Record<'_>| batch.push(STREAM, &[record.bytes]);
                self.journal.recover(each)
            });
            reread.map_err(told)?;
        }
        batch.push(STREAM, record);
        let (replaces, len) = (repacks || rewrite.is_some(), batch.len() as u64);
        match self.write(&mut batch, replaces) {
            // The disk counts as short of space now, so this appends the record alone.
            Err(error) if repacks && error.is_full() => {
                return Disk::<S>::append(self, record, None);
            }
            written => written.map_err(told)?,
        }
        self.record_bytes = len + if replaces { 0 } else { self.record_bytes };
        if let Some(name) = rewrite {
            snapshots::prune(self.directory(), name);
            self.note_snapshot(name);
        }
        Ok(Stored::Done(()))
    }

    fn save(
        &mut self,
        state: &S,
        last: EntryId,
    ) -> std::result::Result<Stored<Snapshot>, Self::Error> {
        let mut saved = snapshots::save(self.directory(), state, last);
        if saved.as_ref().is_err_and(Error::is_full) {
            self.release_space();
            saved = snapshots::save(self.directory(), state, last);
        }
        let name = saved.map_err(told)?;
        self.note_snapshot(&name);
        Ok(Stored::Done(name))
    }

    fn keep(&mut self, part: &Part<'_>) -> std::result::Result<Stored, Self::Error> {
        self.receive(part).map(Stored::Done).map_err(told)
    }

    fn read(
        &mut self,
        of: &Snapshot,
        offset: u64,
        into: &mut [u8],
    ) -> std::result::Result<bool, Self::Error> {
        self.read_snapshot(of, offset, into).or_else(|error| {
            // Checked after the read, because a clone may remove the file at any time.
            match self.directory().len(&snapshots::file_of(of)) {
                Ok(None) => Ok(false),
                Ok(Some(_)) | Err(_) => {
                    tracing::warn!("{error}");
                    Err(told(error))
                }
            }
        })
    }

    fn wants_snapshot(&self) -> bool {
        let shared = self.link.shared();
        shared.journal_bytes.load(Ordering::SeqCst) > self.journal_bytes_max()
            || shared.is_short_of_space.load(Ordering::SeqCst)
    }

    fn is_damage(&self, error: &Self::Error) -> bool {
        error.kind() == io::ErrorKind::InvalidData
    }

    fn discard(&mut self, of: &Snapshot) {
        // If the removal fails, the file is removed together with the next obsolete snapshot.
        self.reader = None;
        let _ = self.directory().remove_gradually(&snapshots::file_of(of));
        (self.link.shared().snapshot_changes).fetch_add(1, Ordering::SeqCst);
    }

    fn close(&mut self) -> std::result::Result<(), Self::Error> {
        self.journal.close().map_err(told)
    }
}

#[cfg(feature = "defmt")]
impl<D: defmt::Format> defmt::Format for Files<D> {
    fn format(&self, f: defmt::Formatter<'_>) {
        let bytes = self.link.shared().journal_bytes.load(Ordering::SeqCst);
        defmt::write!(f, "Files {{ journal_bytes: {=u64}, .. }}", bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use node_io::testing::SimulatedDirectory;

    use super::*;

    #[test]
    fn prepared_journal_can_be_recovered_and_is_then_left_alone() {
        let released = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/specimens/files/1/journal"
        );
        let released = std::fs::read(released).unwrap();
        for old in [None, Some(&released)] {
            let directory = SimulatedDirectory::new();
            old.iter().for_each(|bytes| directory.put(JOURNAL, bytes));
            let mut journal = Journal::new(directory.clone(), Options::new());
            prepare_journal(&mut journal).unwrap();
            let mut records = Vec::new();
            let each = |_, record: Record<'_>| records.push(record.bytes.to_vec());
            journal.recover(each).unwrap();
            assert_eq!(records.is_empty(), old.is_none());
            journal.append(&mut Batch::new()).unwrap();

            let before = directory.files();
            prepare_journal(&mut Journal::new(directory.clone(), Options::new())).unwrap();
            assert!(directory.files() == before);
        }
    }
}
