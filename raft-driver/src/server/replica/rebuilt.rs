//! Rebuilds the state at a start: from the snapshot and the log, or from a backup.

use std::io::{self, ErrorKind};
use std::path::Path;

use node_io::Directory as _;
use raft_core::{Config, Entries, Entry, EntryId, EntryKind, LogIndex, Snapshot};

use super::backup;
use super::open::{Found, invalid, unusable};
use super::store::Kept;
use crate::data::REJOIN;
use crate::files::snapshots::{file_of, name_of};
use crate::protocol::{CUT_SIZE, Hosted, Stored};
use crate::server::Machine;
use crate::server::applier::{App, Batch, Content, Extent, Format};
use crate::server::envelope::{self, Body, Envelope, Note};
use crate::server::prelude::*;
use crate::server::roster::Roster;
use crate::server::storage::Storage;
use crate::server::storage::backup::Unapplied;
use crate::server::storage::fetcher::Fetcher;
use crate::server::storage::index::Index;
use crate::server::storage::saver::Saver;

/// The state as it is rebuilt.
pub(super) struct Rebuilt {
    pub(super) app: Box<dyn App>,
    pub(super) format: Format,
    pub(super) storage: Storage,
    pub(super) roster: Roster,
    pub(super) snapshot: Option<Kept>,
}

impl Rebuilt {
    /// Restores the newest snapshot, and returns the index that the state then has.
    pub(super) fn load(&mut self, index: &Index) -> io::Result<LogIndex> {
        let files: Vec<_> = self
            .storage
            .names()?
            .iter()
            .filter_map(|it| name_of(it))
            .collect();
        for name in index.cuts().rev().map(|cut| cut.name) {
            let file = files.iter().find(|(last, _)| *last == name.last);
            match file {
                // A snapshot without bytes is the initial state.
                None if name.size == 0 => return Ok(name.last.index),
                None => {}
                Some(&(last, checksum)) => {
                    let file = file_of(&Snapshot { checksum, ..name });
                    self.restore(last, checksum, self.app.applied_index())
                        .map_err(|error| {
                            let cure = match error.kind() {
                                ErrorKind::Unsupported => String::new(),
                                _ => format!("; if the program is the one that wrote it, {REJOIN}"),
                            };
                            io::Error::new(
                                error.kind(),
                                format!("the snapshot {file} cannot be used: {error}{cure}"),
                            )
                        })?;
                    return Ok(last.index);
                }
            }
        }
        let index = index.start().index;
        Err(invalid(format!(
            "the snapshot for the log after index {index} is missing; {REJOIN}"
        )))
    }

    /// Returns the commands that follow the state in a salvaged backup.
    fn restore(
        &mut self,
        last: EntryId,
        checksum: u32,
        applied: Option<u64>,
    ) -> io::Result<Vec<Unapplied>> {
        let mut name = Snapshot {
            last,
            size: CUT_SIZE,
            checksum,
        };
        let (reader, size) = self.storage.open_snapshot(&file_of(&name))?;
        let loaded = (self.format.load)(reader, Some(checksum), Extent::State { applied })?;
        if loaded.content == Content::Checkpoint && applied.is_none() {
            let why = "it is for a state on disk, and this state has no `applied_index`";
            return Err(invalid(why.into()));
        }
        self.app.restore(loaded.value)?;
        name.size = size;
        let is_sendable = loaded.content == Content::Full;
        (self.roster, self.snapshot) = (loaded.roster, Some(Kept { name, is_sendable }));
        Ok(loaded.tail)
    }

    /// Applies the entries after `applied` that are not in the window.
    pub(super) fn replay(&mut self, found: &Found, mut applied: LogIndex) -> io::Result<()> {
        let (base, mut fetcher) = (
            found.records().snapshot().last.index,
            Fetcher::new(found.journal.clone(), found.engine),
        );
        while applied < base {
            fetcher.read_entries(&found.index.plan(applied, base, 4 << 20))?;
            let entries = Entries::from_bytes(&fetcher.bytes).iter(applied.next());
            self.apply(entries.inspect(|entry| applied = entry.id.index))?;
        }
        Ok(())
    }

    fn apply<'a>(&mut self, entries: impl Iterator<Item = Entry<'a>>) -> io::Result<()> {
        let mut batch = Batch::default();
        for entry in entries.filter(|entry| entry.kind == EntryKind::Command) {
            let envelope = Envelope::read(entry.payload).filter(|_| self.format.has_envelopes);
            match envelope.map(|it| it.body) {
                Some(Body::Change {
                    group,
                    verdict,
                    change,
                }) => drop(self.roster.apply(group, verdict, &change)),
                Some(Body::Note(Note::Floor(version))) => self.roster.raise_floor(version),
                Some(Body::Command { .. } | Body::Note(Note::Verify)) | None => {}
            }
            batch.push_command(&entry, None);
        }
        Ok(batch.replay(&mut *self.app)?)
    }

    /// Restarts the protocol after the commands that a state on disk contains. They are committed, though
    /// the journal may not say so. A leader that waited for a majority to confirm them could not
    /// freeze its state for the member that it needs for that majority.
    pub(super) fn resume(
        &mut self,
        config: Config,
        recovered: Box<dyn Stored>,
        seed: u64,
    ) -> io::Result<Box<dyn Hosted>> {
        let base = recovered.records().snapshot().last.index;
        // `build` refuses a state that is ahead of the log.
        let last = recovered
            .records()
            .survivor()
            .map_or(base, |it| it.last.index);
        let contained = LogIndex::new(self.app.applied_index().unwrap_or(0));
        let applied = contained.min(last).max(base);
        let raft = recovered.restore(config, applied, seed).map_err(unusable)?;
        let indexes = (base.value()..applied.value()).map(|it| LogIndex::new(it).next());
        self.apply(indexes.filter_map(|index| raft.entry(index)))?;
        Ok(raft)
    }

    /// Copies a backup into the directory, and restores the state from the copy. Returns the name of
    /// the backup, and that of the snapshot with which the log begins.
    pub(super) fn import(&mut self, path: &Path) -> io::Result<(Snapshot, Snapshot)> {
        let copy = backup::copy(path, self.format, &mut self.storage)?;
        let tail = self.restore(copy.last, copy.checksum, None);
        let first = tail.and_then(|tail| self.apply_tail(copy, &tail));
        if !first.as_ref().is_ok_and(|first| *first == copy) {
            // What is left is removed with the next snapshot.
            let _ = self.storage.remove(&file_of(&copy));
        }
        Ok((copy, first?))
    }

    /// Returns a snapshot that contains these commands too.
    fn apply_tail(&mut self, copy: Snapshot, tail: &[Unapplied]) -> io::Result<Snapshot> {
        let Some(last) = tail.last().map(|command| command.entry().id) else {
            return Ok(copy);
        };
        // The changes of members among them belong to the old group.
        let roster = self.roster.clone();
        self.apply(tail.iter().map(Unapplied::entry))?;
        self.roster = roster;
        let export = self.app.freeze(Content::Full)?;
        let mut saver = Saver::new(self.storage.clone(), self.format);
        let name = saver.save(export, &self.roster, last)?;
        let is_sendable = true;
        self.snapshot = Some(Kept { name, is_sendable });
        Ok(name)
    }

    /// The list of members after the entries that a recovered node has not applied yet.
    pub(super) fn final_roster(&self, raft: &Machine) -> Roster {
        let mut roster = self.roster.clone();
        let indexes = raft.delivered().value()..raft.last().index.value();
        let entries = indexes.filter_map(|previous| raft.entry(LogIndex::new(previous).next()));
        for entry in entries.filter(|entry| entry.kind == EntryKind::Command) {
            if let Some((change, group, verdict)) = envelope::change_in(entry.payload) {
                roster.apply(group, verdict, &change);
            }
        }
        roster
    }
}
