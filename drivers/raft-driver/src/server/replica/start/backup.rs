//! Reads the backup that a cluster is restored from.
//!
//! A backup is a snapshot file outside the data directory. A restore copies it into the directory,
//! where it becomes the first snapshot of the new cluster.

use std::io::{self, ErrorKind, Read as _};
use std::path::Path;

use node_io::snapshot::Writer;
use raft_core::{EntryId, LogIndex, Snapshot, Term};

use crate::layout::snapshots::{RECEIVED, file_of};
use crate::server::apply::applier::{Content, Extent, Format, Loaded};
use crate::server::jobs::saver;
use crate::server::report::error::invalid_data;
use crate::server::storage::Storage;

/// Returns an error like `error`, whose message names the backup's path.
pub(crate) fn within(path: &Path, error: &io::Error) -> io::Error {
    let why = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        // This error's own message has advice for a data directory, which does not fit a backup.
        Some(node_io::Error::Damaged { offset, cause, .. }) => {
            format!("it is damaged at byte {offset}: {cause}; use another copy")
        }
        _ => error.to_string(),
    };
    let why = format!("the backup {path:?} cannot be restored: {why}");
    io::Error::new(error.kind(), why)
}

/// Reads only the header of a backup.
pub(crate) fn inspect(path: &Path, format: Format) -> io::Result<Loaded> {
    let (folder, file) = saver::split(path)?;
    if !path.exists() {
        return Err(io::Error::new(ErrorKind::NotFound, "there is no such file"));
    }
    let (reader, _) = Storage::new(folder).open_snapshot(file)?;
    (format.load)(reader, Extent::Header)
}

/// Passes all bytes of a backup to `on_block`, block by block. Returns the description that the
/// backup has as a snapshot: its last entry, size and checksum.
pub(crate) fn read(
    path: &Path,
    format: Format,
    mut on_block: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<Snapshot> {
    let header = inspect(path, format)?;

    // A checkpoint is the snapshot of a state that has its own storage, and omits that state.
    if header.content != Content::Full {
        let why = "it is a checkpoint, and holds no state";
        return Err(invalid_data(why));
    }

    let (folder, file) = saver::split(path)?;
    let (mut reader, size) = Storage::new(folder).open_snapshot(file)?;
    let mut checksum = crc32fast::Hasher::new();
    let mut block = vec![0; 1 << 20];
    while let len @ 1.. = reader.read(&mut block)? {
        let bytes = block.get(..len).unwrap_or_default();
        checksum.update(bytes);
        on_block(bytes)?;
    }

    // A snapshot must end at an entry, but a backup that was taken before the first command names
    // none. Such a backup counts as ending at index 1 of term 1.
    let last = if header.last == EntryId::ZERO {
        EntryId::new(LogIndex::new(1), Term::new(1))
    } else {
        header.last
    };
    Ok(Snapshot {
        last,
        size,
        checksum: checksum.finalize(),
    })
}

/// Fails unless a restore could use a backup. It also decodes the state, because the backup may be
/// another program's.
pub(crate) fn check(path: &Path, format: Format) -> io::Result<()> {
    let check = || {
        read(path, format, |_| Ok(()))?;
        let (folder, file) = saver::split(path)?;
        let (reader, _) = Storage::new(folder).open_snapshot(file)?;
        (format.load)(reader, Extent::State { applied: None }).map(drop)
    };
    check().map_err(|error| within(path, &error))
}

/// Copies a backup into the data directory as a snapshot, and returns that snapshot's description.
pub(super) fn copy(path: &Path, format: Format, storage: &mut Storage) -> io::Result<Snapshot> {
    let mut writer = Writer::new(RECEIVED);
    let snapshot = read(path, format, |bytes| Ok(writer.write(storage, bytes)?))?;
    writer.finish(storage, &file_of(&snapshot))?;
    Ok(snapshot)
}
