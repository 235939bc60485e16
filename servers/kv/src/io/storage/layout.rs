//! The files of a data directory, and the order in which they are created.
//!
//! `data` calls these functions to open or create a directory. Each step is safe against a crash.
//!
//! `identity`, `settings`, the journal and the snapshots have the formats of `node-io`. The file
//! `kv.redb` holds only a short text, the *note*. Operators' scripts test for that name, and
//! `legacy` explains it.
//!
//! Renaming the note to `kv.redb` is the one atomic step that completes a creation. Until then the
//! flag file `creating` marks the new files as invalid, and the next attempt discards them.

use node_io::journal::{Batch, Options};
use node_io::{Directory, Error, Identity, Journal, file};
use server_kit::password;

use super::history::{self, LINEAGE};
use super::journal::STREAM;
use super::legacy;

pub(super) const SETTINGS: &str = "settings";
/// The flag file of a creation that is not complete.
pub(super) const CREATING: &str = "creating";
/// The file that says why the node must not run as this member again.
pub(crate) const AMNESIA: &str = "amnesia";
/// The file with the details that a node needs to join its group, until it has.
pub(crate) const JOINING: &str = "joining";
const IDENTITY: &str = "identity";
/// The file that holds the note.
pub(super) const NOTE_FILE: &str = "kv.redb";
/// The note's temporary name, until the creation or migration is complete.
const NOTE_DRAFT: &str = "kv.redb.tmp";
/// The text that replaces the database in `kv.redb`.
const NOTE: &[u8] =
    b"This is not a database any more: the node's data is in the other files of this \
    directory.\nReleases of kv that kept their journal in kv.redb cannot run on it. To go back to \
    one, remove\nthe node from its group, and let it join again with an empty directory.\n";

/// The kinds of contents that a directory can have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Layout {
    Empty,
    /// Files that are not those of a node.
    Foreign,
    /// The remains of an interrupted `kv init`, `kv join` or `kv restore`.
    Unfinished,
    /// A node that [`legacy`] has yet to migrate.
    Legacy,
    /// A node in the format of this release.
    Current,
}

/// Determines the layout from the file names alone, which needs no lock. Returns `None` if
/// `kv.redb` exists, because that may be a database or the note.
pub(super) fn guess(names: &[String]) -> Option<Layout> {
    let has = |name: &str| names.iter().any(|file| file == name);
    // The root of a new ext4 volume has `lost+found`.
    let is_harmless =
        |name: &String| ["lock", "lost+found", JOINING].contains(&history::stem(name));
    if has(NOTE_FILE) {
        None
    } else if has(CREATING) {
        Some(Layout::Unfinished)
    } else if has(IDENTITY) {
        Some(Layout::Current)
    } else if names.iter().all(is_harmless) {
        Some(Layout::Empty)
    } else {
        Some(Layout::Foreign)
    }
}

/// Determines the layout of a locked directory.
pub(super) fn inspect(directory: &mut dyn Directory) -> anyhow::Result<Layout> {
    let names = directory.names().map_err(Error::io("the directory"))?;
    if let Some(layout) = guess(&names) {
        return Ok(layout);
    }

    Ok(if legacy::is_unmigrated(directory, &names)? {
        Layout::Legacy
    } else {
        Layout::Current
    })
}

/// Whether `kv.redb` holds exactly the note.
pub(super) fn has_note(directory: &mut dyn Directory) -> Result<bool, Error> {
    Ok(file::read(directory, NOTE_FILE)?.as_deref() == Some(NOTE))
}

/// Whether [`build`] writes a file of this name.
pub(super) fn is_built_file(name: &str) -> bool {
    let stem = history::stem(name);
    [IDENTITY, SETTINGS, "journal", "segment", "reserve"].contains(&stem)
        || name.starts_with("segment-")
        || stem == "segment.next"
        || name == NOTE_DRAFT
}

/// Durably removes all files whose names `should_remove` accepts.
pub(super) fn remove_all(
    directory: &mut dyn Directory,
    should_remove: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    let names = directory.names().map_err(Error::io("the directory"))?;
    for name in names.iter().filter(|name| should_remove(name)) {
        directory.remove(name).map_err(Error::io(name))?;
    }
    directory.sync_names().map_err(Error::io("the directory"))
}

/// Durably creates an empty flag file.
pub(super) fn create_flag(directory: &mut dyn Directory, flag: &str) -> Result<(), Error> {
    directory.write(flag, 0, &[]).map_err(Error::io(flag))?;
    directory.sync(flag).map_err(Error::io(flag))?;
    directory.sync_names().map_err(Error::io(flag))
}

/// Marks an empty or unfinished directory as unfinished, and removes the files of a node from it.
pub(super) fn begin_creation(directory: &mut dyn Directory) -> Result<(), Error> {
    create_flag(directory, CREATING)?;
    remove_node(directory)
}

/// Removes all files that a creation has written, whether it is complete or not.
pub(super) fn undo_creation(directory: &mut dyn Directory) -> Result<(), Error> {
    // Go on even if the flag cannot be created. A crash during the removal then leaves a directory
    // that is refused as damaged.
    let _ = create_flag(directory, CREATING);
    remove_all(directory, |name| name == NOTE_FILE)?;
    remove_node(directory)?;
    remove_all(directory, |name| history::stem(name) == JOINING)?;
    remove_all(directory, |name| name == CREATING)
}

/// Removes a node's identity, settings, journal, snapshots and peer history. `kv.redb` and the
/// flags stay.
fn remove_node(directory: &mut dyn Directory) -> Result<(), Error> {
    remove_all(directory, |name| {
        let is_from_backup =
            [LINEAGE, super::offset::CLOCK, password::MARKER].contains(&history::stem(name));
        is_from_backup
            || super::offset::is_stopgap(name)
            || is_built_file(name)
            || super::snapshots::is_own(name)
            || history::is_own(name)
    })
}

/// Completes the creation that [`begin_creation`] has started, and returns the open journal.
pub(super) fn create<D: Directory>(
    directory: D,
    options: Options,
    node: (&Identity, &[u8]),
    record: &[u8],
) -> anyhow::Result<Journal<D>> {
    let mut journal = build(directory, options, node, |journal| {
        let mut batch = Batch::new();
        batch.push(STREAM, &[record]);
        Ok(journal.append(&mut batch).map(drop)?)
    })?;
    commit(journal.directory())?;
    Ok(journal)
}

/// Writes all files of a node, with the note under its temporary name. `fill` writes the journal's
/// first records.
pub(super) fn build<D: Directory>(
    mut directory: D,
    options: Options,
    (identity, settings): (&Identity, &[u8]),
    fill: impl FnOnce(&mut Journal<D>) -> anyhow::Result<()>,
) -> anyhow::Result<Journal<D>> {
    // The small files come first, because the journal may take all the remaining space.
    let drafted = directory.write(NOTE_DRAFT, 0, NOTE);
    drafted.map_err(Error::io(NOTE_DRAFT))?;
    identity.store(&mut directory)?;
    file::store(&mut directory, SETTINGS, settings)?;
    let mut journal = Journal::new(directory, options);
    journal.create(fill)?;
    Ok(journal)
}

/// Completes a creation or a migration by renaming the note, and then cleans up.
pub(super) fn commit(directory: &mut dyn Directory) -> Result<(), Error> {
    file::publish(directory, NOTE_DRAFT, NOTE_FILE)?;
    finish(directory)
}

/// Removes the leftovers of a completed creation or migration, and restores a lost or damaged note.
pub(super) fn finish(directory: &mut dyn Directory) -> Result<(), Error> {
    // A killed process may have renamed the note without making that durable.
    directory.sync_names().map_err(Error::io("the directory"))?;
    remove_all(directory, |name| {
        name == CREATING || legacy::is_leftover(name)
    })?;
    if !has_note(directory)?
        && let Err(error) = file::replace(directory, NOTE_FILE, NOTE)
    {
        tracing::warn!("cannot restore the note in kv.redb: {error}");
    }
    Ok(())
}
