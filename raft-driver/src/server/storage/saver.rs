//! The job that writes snapshots and backups, computes digests, and removes old snapshots. The
//! replica's store gives the [`Saver`] one [`Task`] at a time. An [`Export`] is a frozen state, as
//! a closure that writes it.
//!
//! A new file is read back before it gets its final name, so that a state that cannot read its own
//! snapshots is noticed while the log still exists.

use std::io;
use std::path::Path;

use node_io::snapshot::Writer;
use node_io::{Directory as _, Folder, Identity, file};
use raft_core::{EntryId, LogIndex, Snapshot};

use super::Storage;
use super::backup::Backup;
use crate::files::JOURNAL;
use crate::files::snapshots::{CHECKED, SAVED, file_of, name_of};
use crate::server::Error;
use crate::server::applier::{Export, Extent, Format, Hasher};
use crate::server::call::{Reply, answer};
use crate::server::error::invalid_input;
use crate::server::prelude::*;
use crate::server::roster::Roster;

/// Every snapshot of up to this size is read back. Among larger snapshots, only the first after
/// each start of the node is read back.
const CHECKED_BYTES_MAX: u64 = 64 << 20;

pub(crate) enum Task {
    /// Saves a snapshot, with the list of members and the last entry that it covers.
    Snapshot(Export, Roster, EntryId),
    /// Writes a backup, and answers its call.
    Backup(Export, Box<Backup>, Reply),
    /// Hashes the state that was frozen at this index.
    Digest(Hasher, LogIndex),
    /// Removes the snapshots up to this index, except the listed ones.
    Prune(LogIndex, Vec<Snapshot>),
}

/// The worker of the save job. It holds the job's input and its output.
pub(crate) struct Saver {
    storage: Storage,
    format: Format,
    /// Whether a snapshot larger than [`CHECKED_BYTES_MAX`] has been read back.
    has_checked: bool,
    pub(crate) task: Option<Task>,
    /// The result of [`Task::Snapshot`].
    pub(crate) saved: Option<io::Result<Snapshot>>,
    /// The result of [`Task::Digest`].
    pub(crate) digested: Option<(LogIndex, io::Result<u64>)>,
}

impl Saver {
    pub(crate) const fn new(storage: Storage, format: Format) -> Self {
        Saver {
            storage,
            format,
            has_checked: false,
            task: None,
            saved: None,
            digested: None,
        }
    }

    pub(crate) fn run(&mut self) {
        match self.task.take() {
            Some(Task::Snapshot(export, roster, last)) => {
                self.saved = Some(self.save(export, &roster, last));
                // A temporary file that cannot be removed now is overwritten next time.
                let _ = self.storage.remove(SAVED);
                let _ = self.storage.remove(CHECKED);
            }
            Some(Task::Backup(export, backup, reply)) => match self.back_up(export, &backup) {
                Ok(()) => answer(&reply, ()),
                Err(error) => reply.fail(Error::Backup(format!("{:?}: {error}", backup.path))),
            },
            Some(Task::Digest(hash, index)) => self.digested = Some((index, hash(&self.storage))),
            Some(Task::Prune(last, kept)) => {
                let kept: Vec<String> = kept.iter().map(file_of).collect();
                for file in self.storage.names().unwrap_or_default() {
                    if name_of(&file).is_some_and(|(id, _)| id.index <= last)
                        && !kept.contains(&file)
                    {
                        // A file that cannot be removed now is removed next time.
                        let _ = self.storage.remove_gradually(&file);
                    }
                }
            }
            None => {}
        }
    }

    /// Writes the snapshot at `last`, and returns its metadata. The file is written as [`SAVED`],
    /// and read back as [`CHECKED`]. It gets its final name only after that, because a restart uses
    /// the newest file with such a name.
    pub(crate) fn save(
        &mut self,
        export: Export,
        roster: &Roster,
        last: EntryId,
    ) -> io::Result<Snapshot> {
        let mut writer = Writer::new(SAVED);
        let checksum = export(last, roster, &mut writer.stream(&mut self.storage))?;
        let size = writer.size();
        writer.finish(&mut self.storage, CHECKED)?;

        if !self.has_checked || size <= CHECKED_BYTES_MAX {
            self.read_back(&self.storage, CHECKED, checksum)?;
            self.has_checked |= size > CHECKED_BYTES_MAX;
        }

        let name = Snapshot {
            last,
            size,
            checksum,
        };
        file::publish(&mut self.storage, CHECKED, &file_of(&name))?;
        Ok(name)
    }

    /// Checks that a file is intact, and that the state machine can load it.
    fn read_back(&self, storage: &Storage, file: &str, checksum: u32) -> io::Result<()> {
        let check = || {
            // Read every byte first, because loading a streamed state reads nothing.
            io::copy(&mut storage.open_snapshot(file)?.0, &mut io::sink())?;
            let extent = Extent::State { applied: None };
            (self.format.load)(storage.open_snapshot(file)?.0, Some(checksum), extent).map(drop)
        };
        check().map_err(|error| {
            io::Error::other(format!(
                "what the state has written cannot be read back: {error}"
            ))
        })
    }

    /// Writes a backup under temporary names, checks it, and only then renames it to its path.
    fn back_up(&self, export: Export, backup: &Backup) -> io::Result<()> {
        let (mut folder, file) = split(&backup.path)?;
        // A journal and an identity mark the directory of a node.
        if folder.len(JOURNAL)?.is_some() && Identity::load(&mut folder)?.is_some() {
            let why = "it is in the directory of a node; give a path outside of it";
            return Err(invalid_input(why));
        }

        let mut storage = self.storage.beside(folder);
        // The random part keeps concurrent backups to the same path apart.
        let temporary = format!("{file}.{:016x}.new", node_io::random()?);
        let unchecked = format!("{temporary}.check");
        let write = || {
            let mut writer = Writer::new(&temporary);
            backup.write_tail(&mut writer.stream(&mut storage))?;
            let roster = backup.roster.clone().unwrap_or_default();
            let checksum = export(EntryId::ZERO, &roster, &mut writer.stream(&mut storage))?;
            writer.finish(&mut storage, &unchecked)?;
            self.read_back(&storage, &unchecked, checksum)?;
            Ok(file::publish(&mut storage, &unchecked, file)?)
        };
        let written = write();
        // A failure may have left either temporary file behind.
        let _ = storage.remove(&temporary);
        let _ = storage.remove(&unchecked);
        written
    }
}

/// Splits the path of a backup into its directory and its file name.
pub(crate) fn split(path: &Path) -> io::Result<(Folder, &str)> {
    let file = path.file_name().and_then(|file| file.to_str());
    let Some(file) = file.filter(|_| !path.is_dir()) else {
        return Err(invalid_input("give the path of a file, in UTF-8"));
    };
    let parent = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    Ok((Folder::unlocked(parent.unwrap_or(Path::new("."))), file))
}
