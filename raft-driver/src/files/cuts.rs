//! Reads a journal whose log is longer than the window.
//!
//! A server compacts its window without making a snapshot. The full record that follows is a *cut*:
//! its snapshot has the size [`CUT_SIZE`], and the records before it stay. A cut counts as a
//! snapshot once a file with its index and term exists.
//!
//! Callers of [`Files`](super::Files) know nothing of cuts. So a cut that has a file is passed to
//! them as a full record with that snapshot, and any other cut as an incremental record. Records
//! before the first full one are skipped.

use std::vec::Vec;

use node_io::journal::Recovery;
use node_io::snapshot::Reader;
use node_io::{Directory, Error, Journal};
use raft_core::{EntryId, RECORD_HEADER_BYTES_MAX, Record, Snapshot};

use super::JOURNAL;
use super::snapshots;
use crate::protocol::CUT_SIZE;

/// The snapshot files by their last entry. One that cannot be opened matters only if a cut refers
/// to it.
type Saved = Vec<(EntryId, Result<Snapshot, Error>)>;

/// Opens the journal and gives its records to `each`, without cuts. Also returns the size of all
/// records as they are stored.
pub(super) fn recover<D: Directory>(
    journal: &mut Journal<D>,
    each: &mut dyn FnMut(&[u8]),
) -> Result<(Recovery, u64), Error> {
    let mut saved = saved_snapshots(journal.directory())?;
    // Whether a full record was passed on. The log cannot be replayed from an earlier record.
    let mut has_begun = false;
    let mut has_skipped = false;
    let mut unreadable = None;
    let mut stored_bytes = 0;

    let recovery = journal.recover(|_, stored| {
        stored_bytes += stored.bytes.len() as u64;
        // Bytes that do not decode as a record are left to the caller.
        let Some(record) = Record::decode(stored.bytes) else {
            return each(stored.bytes);
        };

        // The snapshot that the record starts from: its own, or for a cut the one in its file.
        let cut = record.snapshot().filter(|name| name.size == CUT_SIZE);
        let name = cut.map_or(record.snapshot(), |cut| {
            let position = saved.iter().position(|(last, _)| *last == cut.last)?;
            if let Some((_, Ok(name))) = saved.get(position) {
                return Some(*name);
            }
            unreadable = saved.remove(position).1.err();
            None
        });

        has_begun |= name.is_some();
        if !has_begun {
            has_skipped = true;
        } else if cut.is_some() {
            let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
            each(&record.with_snapshot(name, &mut scratch).concat());
        } else {
            each(stored.bytes);
        }
    })?;

    // While an earlier snapshot and the log after it are there, an unreadable file loses nothing.
    match unreadable {
        Some(error) if !has_begun => return Err(error),
        Some(error) => tracing::warn!("{error}; using another snapshot and the log after it"),
        None if has_skipped && !has_begun => {
            let cause = "the snapshot file that its log follows is missing";
            return Err(Error::damaged(JOURNAL, 0, cause));
        }
        None => {}
    }
    Ok((recovery, stored_bytes))
}

/// Opens all snapshot files, because their sizes are not part of their names.
fn saved_snapshots(directory: &mut dyn Directory) -> Result<Saved, Error> {
    let mut saved = Saved::new();
    for file in snapshots::names(directory)? {
        if let Some((last, checksum)) = snapshots::name_of(&file) {
            let name = Reader::open(directory, &file).map(|reader| Snapshot {
                last,
                size: reader.size(),
                checksum,
            });
            saved.push((last, name));
        }
    }
    Ok(saved)
}
