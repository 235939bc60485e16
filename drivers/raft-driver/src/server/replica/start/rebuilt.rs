//! Rebuilds the state when a node starts: from its snapshot and log, or from a backup.
//!
//! `Replica::open` calls this before the event loop runs, so commands are applied directly, and not
//! in background jobs. The state is brought up to the start of the *log window*, the part of the
//! log that the protocol keeps in memory and delivers itself.
//!
//! A [*cut*](crate::server::storage::index) is a journal record at which that window was compacted.
//! A snapshot's `name` is its metadata, from which the name of its file is derived.

use std::io::{self, ErrorKind};
use std::path::Path;

use node_io::Directory as _;
use raft_core::{Config, Entries, Entry, EntryId, EntryKind, LogIndex, Snapshot};

use super::backup;
use super::open::{ReplayedJournal, unusable};
use crate::layout::snapshots::{file_of, name_of};
use crate::protocol::{CUT_SIZE, DynProtocol, Stored};
use crate::server::apply::applier::{App, Batch, Content, Extent, Format, Loaded};
use crate::server::format::envelope::{self, Body, Envelope, Note};
use crate::server::format::roster::Roster;
use crate::server::jobs::fetcher::Fetcher;
use crate::server::jobs::saver::Saver;
use crate::server::replica::store::StoredSnapshot;
use crate::server::report::error::{invalid_data, prefixed};
use crate::server::storage::Storage;
use crate::server::storage::backup::Unapplied;
use crate::server::storage::index::Index;
use crate::server::{Consensus, SnapshotReader, Stop};

/// Explains why the snapshot `file` cannot be restored.
pub(super) fn unusable_snapshot(file: &str, error: io::Error) -> io::Error {
    let cause = format!("the snapshot {file} cannot be used");
    // An `Unsupported` error already says what to do.
    if error.kind() == ErrorKind::Unsupported {
        return prefixed(cause, error);
    }
    let reason = match Stop::of(&error).filter(Stop::blames_data) {
        Some(damage) => Stop::Damaged(format!("{cause}: {}", damage.cause())),
        None => Stop::Unreadable(format!("{cause}: {error}")),
    };
    reason.into_error(error.kind())
}

/// The newest snapshot that the journal refers to: its last index, and its name unless it is the
/// initial state, which has no file.
pub(super) fn newest_snapshot(
    storage: &mut Storage,
    index: &Index,
) -> io::Result<(LogIndex, Option<Snapshot>)> {
    let files: Vec<_> = storage
        .names()?
        .iter()
        .filter_map(|file| name_of(file))
        .collect();

    // Most cuts have no snapshot file, so search from the newest cut backwards.
    for name in index.cuts().rev().map(|cut| cut.name) {
        let file = files.iter().find(|(last, _)| *last == name.last);
        match file {
            None if name.size == 0 => return Ok((name.last.index, None)),
            None => {}
            Some(&(last, checksum)) => {
                return Ok((last.index, Some(Snapshot { checksum, ..name })));
            }
        }
    }

    let index = index.start().index;
    let cause = format!("the snapshot for the log after index {index} is missing");
    Err(Stop::Damaged(cause).into_error(ErrorKind::InvalidData))
}

/// Reads a snapshot for a state that has this `applied_index`. Fails if they do not fit together.
pub(super) fn load_for(
    applied: Option<u64>,
    format: Format,
    reader: SnapshotReader,
) -> io::Result<Loaded> {
    let loaded = format.load_state(reader, applied)?;
    if loaded.content == Content::Checkpoint && applied.is_none() {
        let why = "it is for a state on disk, and this state has no `applied_index`";
        return Err(invalid_data(why));
    }
    Ok(loaded)
}

/// Reads the entries between `applied` and the start of the log window from the journal.
fn read_old_entries(
    replayed: &ReplayedJournal,
    mut applied: LogIndex,
    mut on_entries: impl FnMut(&mut dyn Iterator<Item = Entry<'_>>) -> io::Result<()>,
) -> io::Result<()> {
    let base = replayed.records().snapshot().last.index;
    let mut fetcher = Fetcher::new(replayed.journal.clone(), replayed.engine);
    while applied < base {
        // Read about 4 MiB at a time, to bound the memory.
        fetcher.read_entries(&replayed.index.plan(applied, base, 4 << 20))?;
        let entries = Entries::from_bytes(&fetcher.bytes).iter(applied.next());
        on_entries(&mut entries.inspect(|entry| applied = entry.id.index))?;
    }
    Ok(())
}

fn apply_changes<'a>(roster: &mut Roster, entries: impl Iterator<Item = Entry<'a>>) {
    for entry in entries.filter(|entry| entry.kind == EntryKind::Command) {
        if let Some((change, group, verdict)) = envelope::change_in(entry.payload) {
            roster.apply(group, verdict, &change);
        }
    }
}

/// The list of members at the start of the log window. No state is read or changed.
pub(super) fn stored_roster(
    storage: &mut Storage,
    replayed: &ReplayedJournal,
    format: Format,
) -> io::Result<Roster> {
    let (applied, name) = newest_snapshot(storage, &replayed.index)?;
    let mut roster = Roster::default();
    if let Some(file) = name.as_ref().map(file_of) {
        let opened = storage.open_snapshot(&file);
        let header = opened.and_then(|(reader, _)| (format.load)(reader, Extent::Header));
        roster = header
            .map_err(|error| unusable_snapshot(&file, error))?
            .roster;
    }
    read_old_entries(replayed, applied, |entries| {
        apply_changes(&mut roster, entries);
        Ok(())
    })?;
    Ok(roster)
}

/// The list of members as it will be once a recovered node has applied its whole log.
pub(super) fn final_roster(mut roster: Roster, raft: &Consensus) -> Roster {
    apply_changes(
        &mut roster,
        raft.entries(raft.delivered(), raft.last().index),
    );
    roster
}

/// The state machine and the list of members while they are being rebuilt.
pub(super) struct StateRebuilder {
    pub(super) app: Box<dyn App>,
    pub(super) format: Format,
    /// Whether different digests prove that first states differ.
    pub(super) is_compared: bool,
    pub(super) storage: Storage,
    pub(super) roster: Roster,
    /// The snapshot file that the state is based on, if there is one.
    pub(super) snapshot: Option<StoredSnapshot>,
}

impl StateRebuilder {
    /// Restores the newest snapshot that the journal refers to, and returns its last index.
    pub(super) fn load(&mut self, index: &Index) -> io::Result<LogIndex> {
        let (last, name) = newest_snapshot(&mut self.storage, index)?;
        if let Some(name) = name {
            let file = self.storage.real_name(&file_of(&name));
            self.restore(name.last, name.checksum, self.app.applied_index())
                .map_err(|error| unusable_snapshot(&file, error))?;
        }
        Ok(last)
    }

    /// Restores a snapshot file. `applied` is the index that a state on disk already contains.
    ///
    /// Returns the *tail* of a salvaged backup: the commands that its node had stored but not
    /// applied. Other snapshots have no tail.
    fn restore(
        &mut self,
        last: EntryId,
        checksum: u32,
        applied: Option<u64>,
    ) -> io::Result<Vec<Unapplied>> {
        // The size is not part of the file's name, and is filled in below.
        let mut name = Snapshot {
            last,
            size: CUT_SIZE,
            checksum,
        };
        let (reader, size) = self.storage.open_snapshot(&file_of(&name))?;
        let loaded = load_for(applied, self.format, reader)?;
        self.app.restore(loaded.value)?;
        name.size = size;
        let is_sendable = loaded.content == Content::Full;
        self.roster = loaded.roster;
        self.snapshot = Some(StoredSnapshot { name, is_sendable });
        Ok(loaded.tail)
    }

    /// Reads the entries between `applied` and the start of the log window from the journal, and
    /// applies them. The protocol delivers the later ones.
    pub(super) fn replay(
        &mut self,
        replayed: &ReplayedJournal,
        applied: LogIndex,
    ) -> io::Result<()> {
        read_old_entries(replayed, applied, |entries| self.apply(entries))
    }

    /// Applies committed entries to the list of members and to the state machine.
    fn apply<'a>(&mut self, entries: impl Iterator<Item = Entry<'a>>) -> io::Result<()> {
        let mut batch = Batch::default();
        for entry in entries {
            self.roster.terms.note(entry.id);
            if entry.kind != EntryKind::Command {
                continue;
            }

            match Envelope::read(entry.payload).map(|envelope| envelope.body) {
                Some(Body::Change {
                    group,
                    verdict,
                    change,
                }) => drop(self.roster.apply(group, verdict, &change)),
                Some(Body::Note(Note::Floor(version))) => self.roster.raise_floor(version),
                Some(Body::Command { .. } | Body::Note(Note::Verify | Note::Compare(_))) | None => {
                }
            }
            batch.push_command(&entry, None);
        }
        Ok(batch.replay(&mut *self.app)?)
    }

    /// Restarts the protocol after the last command that a state on disk contains.
    ///
    /// Those commands are committed, though the journal may not say so. Waiting for a majority to
    /// confirm them could deadlock: a leader can snapshot its state only once they are delivered,
    /// and the member that completes the majority may need that snapshot first.
    pub(super) fn resume(
        &mut self,
        config: Config,
        recovered: Box<dyn Stored>,
        seed: u64,
    ) -> io::Result<Box<dyn DynProtocol>> {
        let base = recovered.records().snapshot().last.index;
        // Clamp to the end of the log. `Replica::build` then refuses a state that is ahead of it.
        let last = recovered
            .records()
            .survivor()
            .map_or(base, |survivor| survivor.last.index);
        let contained = LogIndex::new(self.app.applied_index().unwrap_or(0));
        let applied = contained.min(last).max(base);
        let raft = recovered.restore(config, applied, seed).map_err(unusable)?;

        // The protocol will not deliver these entries, but the list of members, the clock and the
        // idempotency keys still need them. The state itself skips them.
        self.apply(raft.entries(base, applied))?;
        Ok(raft)
    }

    /// Copies a backup into the directory, and restores the state from the copy. Returns the
    /// metadata of the backup, and that of the snapshot with which the new log begins. The two
    /// differ if the backup has a tail.
    pub(super) fn import(&mut self, path: &Path) -> io::Result<(Snapshot, Snapshot)> {
        let copy = backup::copy(path, self.format, &mut self.storage)?;
        let tail = self.restore(copy.last, copy.checksum, None);
        let first = tail.and_then(|tail| self.apply_tail(copy, &tail));

        // The copy is not needed if the restore has failed, or if a newer snapshot has replaced it.
        if !first.as_ref().is_ok_and(|first| *first == copy) {
            // If this fails, the file is removed with the next snapshot.
            let _ = self.storage.remove(&file_of(&copy));
        }
        Ok((copy, first?))
    }

    /// Applies the unapplied commands of a salvaged backup, and saves the result as a new snapshot.
    /// Returns that snapshot's metadata, or `copy` if there are no such commands.
    fn apply_tail(&mut self, copy: Snapshot, tail: &[Unapplied]) -> io::Result<Snapshot> {
        let Some(last) = tail.last().map(|command| command.entry().id) else {
            return Ok(copy);
        };

        // Membership changes in the tail belong to the old group, so they are undone. A version
        // that the tail has committed stays.
        let mut roster = self.roster.clone();
        self.apply(tail.iter().map(Unapplied::entry))?;
        roster.raise_floor(self.roster.floor);
        self.roster = roster;

        let export = self.app.freeze(Content::Full)?;
        let mut saver = Saver::new(self.storage.clone(), self.format);
        let name = saver.save(export, &self.roster, last)?;
        let is_sendable = true;
        self.snapshot = Some(StoredSnapshot { name, is_sendable });
        Ok(name)
    }
}
