//! Snapshots of the map, as files beside the journal that are named
//! `snapshot-INDEX-TERM-CHECKSUM.map`.
//!
//! The *map* is the replicated key-value state. The storage threads save, receive and load
//! snapshots through [`Snapshots`].
//!
//! A file gets such a name only when it is complete and durable. It is used only once the journal
//! has a [cut](super::index), a compaction of the in-memory log, at its last entry.
//!
//! A saved map is stored in a snapshot file of `node-io`. Earlier releases stored the bare map, and
//! such a file is read as it is until a newer snapshot replaces it. Sizes, offsets and checksums in
//! the log and between nodes are always those of the bare map.

use std::fs;
use std::io::{self, Write};

use anyhow::{Context, anyhow};
use node_io::snapshot::{Reader, Writer, is_snapshot};
use node_io::{Directory, Error, file};
use raft_core::{EntryId, LogIndex, Snapshot, Term};

use super::disk::Disk;
use super::index::{CUT_SIZE, Index};
use super::source::Source;
use crate::state::store::{Frozen, Store};

/// A snapshot that this node is saving.
const OUTGOING: &str = "saving.tmp";
/// A snapshot that this node is receiving.
const INCOMING: &str = "receiving.tmp";
/// A snapshot that has arrived completely, until its map has been checked.
const RECEIVED: &str = "received.tmp";
const TEMPORARY: [&str; 3] = [OUTGOING, INCOMING, RECEIVED];

/// The snapshots in one data directory.
#[derive(Clone, Debug)]
pub struct Snapshots {
    folder: Disk,
}

/// The snapshot that is being received, if any, with the writer of its file and the directory that
/// the writer uses.
#[derive(Debug, Default)]
pub(super) struct Incoming(Option<(Snapshot, Writer, Disk)>);

/// The file name of a complete snapshot.
fn name(snapshot: &Snapshot) -> String {
    let Snapshot { last, checksum, .. } = snapshot;
    let EntryId { index, term } = last;
    format!("snapshot-{index}-{term}-{checksum:08x}.map")
}

/// The last index of the snapshot with this file name, or `None` if it is another file.
fn index_of(name: &str) -> Option<u64> {
    let (index, _) = name.strip_prefix("snapshot-")?.split_once('-')?;
    index.parse().ok()
}

/// The last entry and the checksum that a snapshot's file name states.
fn parse(name: &str) -> Option<(EntryId, u32)> {
    let mut parts = name.strip_suffix(".map")?.splitn(4, '-').skip(2);
    let term = Term::new(parts.next()?.parse().ok()?);
    let last = EntryId::new(LogIndex::new(index_of(name)?), term);
    Some((last, u32::from_str_radix(parts.next()?, 16).ok()?))
}

/// Whether this is the name of a snapshot, complete or not.
pub(super) fn is_own(name: &str) -> bool {
    index_of(name).is_some() || TEMPORARY.contains(&name)
}

impl Snapshots {
    pub(super) fn new(folder: Disk) -> Self {
        Self { folder }
    }

    /// A handle to the locked directory.
    pub fn folder(&self) -> Disk {
        self.folder.clone()
    }

    /// The total size of the files in the data directory.
    pub fn bytes_on_disk(&self) -> u64 {
        let entries = fs::read_dir(self.folder.path()).into_iter().flatten();
        let lens = entries
            .flatten()
            .filter_map(|entry| Some(entry.metadata().ok()?.len()));
        lens.sum()
    }

    /// The free space of the disk, or `u64::MAX` if the system does not report it.
    pub(super) fn free_bytes(&self) -> u64 {
        self.folder.free_bytes()
    }

    /// Saves a map that contains the entries up to `last`. The file is durable when this returns.
    ///
    /// # Errors
    /// The disk is full or failed. Nothing is left behind.
    pub fn save(&self, frozen: &Frozen, last: EntryId) -> io::Result<Snapshot> {
        let mut folder = self.folder();
        let mut writer = Writer::new(OUTGOING);
        let checksum = {
            let mut out = ChecksumCapture {
                inner: writer.stream(&mut folder),
                last_bytes: [0; 4],
            };
            frozen.save(&mut out)?;
            u32::from_le_bytes(out.last_bytes)
        };
        let snapshot = Snapshot {
            last,
            size: writer.size(),
            checksum,
        };
        writer.finish(&mut folder, &name(&snapshot))?;
        Ok(snapshot)
    }

    /// Stores a received chunk. After the last one the snapshot is checked, and is durable. After
    /// an error the transfer must start again.
    pub(super) fn receive(
        &self,
        incoming: &mut Incoming,
        snapshot: &Snapshot,
        offset: u64,
        data: &[u8],
    ) -> anyhow::Result<()> {
        // A chunk at offset 0 starts a new file. Any other must continue the current one without a
        // gap.
        let (mut writer, mut folder) = match incoming.0.take() {
            _ if offset == 0 => (Writer::new(INCOMING), self.folder()),
            Some((begun, writer, folder)) if begun == *snapshot && offset <= writer.size() => {
                (writer, folder)
            }
            Some(_) | None => return Err(anyhow!("the chunks before byte {offset} are missing")),
        };

        // A chunk that was sent again may overlap the bytes that are already stored.
        let already_stored = usize::try_from(writer.size() - offset)?;
        writer.write(&mut folder, data.get(already_stored..).unwrap_or_default())?;
        if offset + (data.len() as u64) < snapshot.size {
            incoming.0 = Some((*snapshot, writer, folder));
            return Ok(());
        }

        // The file gets its real name only after the check, so that a damaged copy is never loaded,
        // and never replaces a good one.
        writer.finish(&mut folder, RECEIVED)?;
        let source = self.source(RECEIVED, snapshot).map_err(anyhow::Error::from);
        let checked = source
            .and_then(Source::check)
            .and_then(|()| Ok(file::publish(&mut folder, RECEIVED, &name(snapshot))?));
        checked.map_err(|error| {
            let _ = folder.remove(RECEIVED);
            match error.downcast_ref() {
                Some(Error::Damaged { .. }) => anyhow!(
                    "it has arrived damaged; if that happens again, replace the node that sends it"
                ),
                Some(_) | None => error,
            }
        })
    }

    /// Loads the map from a snapshot.
    ///
    /// # Errors
    /// The file is missing, damaged, of a newer format, or holds a different snapshot.
    pub fn load(&self, snapshot: &Snapshot) -> anyhow::Result<Store> {
        let loaded = self
            .open(snapshot)
            .map_err(anyhow::Error::from)
            .and_then(Source::load);
        loaded.with_context(|| format!("cannot use {}", self.folder.path().display()))
    }

    /// The snapshot of the newest cut that has one.
    pub(super) fn newest(&self, index: &Index) -> Result<Snapshot, Error> {
        let mut folder = self.folder();
        let names = folder.names().map_err(Error::io("the directory"))?;
        for cut in index.cuts() {
            // A cut with a real size names its snapshot itself. `CUT_SIZE` marks a cut without one,
            // but a file may have been saved at its index afterwards.
            if cut.snapshot.size != CUT_SIZE {
                return Ok(cut.snapshot);
            }
            let mut files = names.iter().filter_map(|name| Some((name, parse(name)?)));
            if let Some((name, (last, checksum))) =
                files.find(|(_, (last, _))| last.index.value() == cut.index())
            {
                let size = Reader::open(&mut folder, name)?.size();
                return Ok(Snapshot {
                    last,
                    size,
                    checksum,
                });
            }
        }

        // No cut has a snapshot. Report the one that the oldest cut should have had.
        let first = index.cuts().last().map_or(0, |cut| cut.index());
        Err(Error::damaged(
            &format!("snapshot-{first}-*.map"),
            0,
            "it is missing",
        ))
    }

    /// Opens a snapshot to be read chunk by chunk.
    ///
    /// # Errors
    /// It is missing, damaged, or cannot be read.
    pub fn open(&self, snapshot: &Snapshot) -> Result<Source, Error> {
        self.source(&name(snapshot), snapshot)
    }

    /// Opens the file `name`, which should hold `snapshot`.
    fn source(&self, name: &str, snapshot: &Snapshot) -> Result<Source, Error> {
        let mut folder = self.folder();
        let len = folder.len(name).map_err(Error::io(name))?;

        // An earlier release's file is the bare map, without the framing of `node-io`.
        let is_bare = len == Some(snapshot.size) && !is_snapshot(&mut folder, name)?;
        let reader = (!is_bare).then(|| Reader::open(&mut folder, name));
        let reader = reader.transpose()?;
        if reader
            .as_ref()
            .is_some_and(|reader| reader.size() != snapshot.size)
        {
            return Err(Error::damaged(name, 0, "its length is wrong"));
        }
        let file = folder.open_file(name).map_err(Error::io(name))?;
        Ok(Source::new(*snapshot, name, file, reader))
    }

    /// Deletes the snapshots older than `snapshot`, except `kept`. Newer ones may just have been
    /// saved or received, and may be used next. A file that cannot be deleted stays until the next
    /// call.
    pub fn delete_older(&self, snapshot: &Snapshot, kept: &Snapshot) {
        let last = snapshot.last.index.value();
        let kept = name(kept);
        self.delete(|name| name != kept && index_of(name).is_some_and(|index| index < last));

        // Removed files are freed gradually. On a nearly full disk, free them at once, because
        // decisions depend on the true free space.
        if self.free_bytes() / 2 <= snapshot.size {
            self.folder().end_background_work();
        }
    }

    /// Deletes all snapshots except this one, complete or not. This is only safe at startup, when
    /// none is being saved or received.
    pub fn clean_up(&self, snapshot: &Snapshot) {
        let kept = name(snapshot);
        self.delete(|name| is_own(name) && name != kept);
    }

    /// Deletes the files whose names `is_old` accepts, and ignores failures.
    fn delete(&self, is_old: impl Fn(&str) -> bool) {
        let mut folder = self.folder();
        for name in folder.names().unwrap_or_default() {
            if is_old(&name) {
                let _ = folder.remove_gradually(&name);
            }
        }
    }
}

/// A writer that keeps the last four bytes, which are the checksum of a saved map.
struct ChecksumCapture<W> {
    inner: W,
    last_bytes: [u8; 4],
}

impl<W: Write> Write for ChecksumCapture<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write_all(bytes)?;
        for byte in bytes.iter().skip(bytes.len().saturating_sub(4)) {
            self.last_bytes.rotate_left(1);
            self.last_bytes[3] = *byte;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::timestamp::Timestamp;
    use crate::state::operation::{Change, Operation};

    #[test]
    fn a_saved_snapshot_is_sent_received_and_loaded_and_damage_is_found() {
        let [here, there] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [ours, theirs] =
            [&here, &there].map(|dir| Snapshots::new(Disk::open(dir.path()).unwrap()));
        let mut store = Store::default();
        for number in 0..1000_u32 {
            let key = &number.to_string().into_bytes()[..];
            store.apply(&Operation {
                stamp: Timestamp(1),
                change: Change::Add { key, by: 7 },
            });
        }
        let last = EntryId::new(LogIndex::new(1000), Term::new(3));
        let snapshot = ours.save(&store.freeze(), last).unwrap();
        assert_eq!(ours.load(&snapshot).unwrap(), store);

        let mut source = ours.open(&snapshot).unwrap();
        // A backup goes on while a newer snapshot replaces the one that it copies.
        ours.clean_up(&Snapshot::default());
        let mut offset = 0;
        let mut incoming = Incoming::default();
        let gap = theirs.receive(&mut incoming, &snapshot, 700, &[0; 700]);
        assert!(gap.unwrap_err().to_string().contains("are missing"));
        while theirs.open(&snapshot).is_err() {
            let len = (snapshot.size - offset).min(700);
            let mut data = vec![0; usize::try_from(len).unwrap()];
            source.read(offset, &mut data).unwrap();
            theirs
                .receive(&mut incoming, &snapshot, offset, &data)
                .unwrap();
            // Chunks overlap, as those that are sent again do.
            offset += 500;
        }
        assert_eq!(theirs.load(&snapshot).unwrap(), store);

        let path = there.path().join(name(&snapshot));
        let mut bytes = fs::read(&path).unwrap();
        bytes[500] ^= 1;
        fs::write(&path, &bytes).unwrap();
        let refusal = format!("{:#}", theirs.load(&snapshot).unwrap_err());
        assert!(refusal.contains("damaged"), "{refusal}");
        fs::write(&path, &bytes[..900]).unwrap();
        assert!(theirs.load(&snapshot).is_err());

        let mut bare = Vec::new();
        store.save(&mut bare).unwrap();
        fs::write(&path, &bare).unwrap();
        assert_eq!(theirs.load(&snapshot).unwrap(), store, "a released file");
        bare[500] ^= 1;
        let refusal = theirs.receive(&mut incoming, &snapshot, 0, &bare);
        assert!(refusal.unwrap_err().to_string().contains("arrived damaged"));
        assert_eq!(theirs.load(&snapshot).unwrap(), store);

        theirs.delete_older(&snapshot, &Snapshot::default());
        assert!(path.exists());
        theirs.clean_up(&Snapshot::default());
        assert!(!path.exists());
    }
}
