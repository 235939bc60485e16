//! The files of a data directory, and the order in which they are created or migrated.
//!
//! `identity`, `settings`, the journal and the snapshots have the formats of `node-io`. Earlier
//! releases kept the settings and the journal in the database `kv.redb`. Scripts test for that name,
//! so a short note has taken its place, which those releases refuse to open.
//!
//! Giving the note its name is the one step that completes a creation or a migration. Until then
//! a flag file, `creating` or `migrating`, says that the new files do not count, and the next attempt
//! discards them. So an earlier release may run on a directory whose migration was interrupted.

use anyhow::{Context, bail};
use node_io::journal::{Batch, Options};
use node_io::{Directory, Error, Identity, Journal, file};

use super::history::{self, LINEAGE};
use super::journal::STREAM;
use super::released::{self, Released};

pub(super) const SETTINGS: &str = "settings";
/// The part of the settings that earlier releases kept outside their database.
pub(super) const ADDRESSES: &str = "addresses";
pub(super) const CREATING: &str = "creating";
/// Says why the node must not run as this member again.
pub(crate) const AMNESIA: &str = "amnesia";
/// What a node needs to join its restored group at its first start.
pub(crate) const JOINING: &str = "joining";
const MIGRATING: &str = "migrating";
const IDENTITY: &str = "identity";
const NOTE_DRAFT: &str = "kv.redb.tmp";
const NOTE: &[u8] =
    b"This is not a database any more: the node's data is in the other files of this \
    directory.\nReleases of kv that kept their journal in kv.redb cannot run on it. To go back to \
    one, remove\nthe node from its group, and let it join again with an empty directory.\n";
/// Every database is longer.
const NOTE_BYTES_MAX: u64 = 4096;
/// Old records are copied in batches of about this size.
const BATCH_BYTES: usize = 1 << 20;

/// What a directory holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Layout {
    Empty,
    /// Files, but no node.
    Foreign,
    /// What an interrupted `kv init`, `kv join` or `kv restore` has left.
    Unfinished,
    /// A node of an earlier release.
    Released,
    Current,
}

/// What a directory with files of these names holds, if they tell. It needs no lock.
pub(super) fn guess(names: &[String]) -> Option<Layout> {
    let has = |name: &str| names.iter().any(|it| it == name);
    // The root of a new ext4 volume has `lost+found`.
    let is_harmless =
        |name: &String| ["lock", "lost+found", JOINING].contains(&history::stem(name));
    if has(released::FILE) {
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

pub(super) fn inspect(directory: &mut dyn Directory) -> anyhow::Result<Layout> {
    let names = directory.names().map_err(Error::io("the directory"))?;
    if let Some(layout) = guess(&names) {
        return Ok(layout);
    }
    let has = |name: &str| names.iter().any(|it| it == name);
    let is_migrated = !has(MIGRATING) && names.iter().any(|name| is_rebuilt(name));
    let len = directory.len(released::FILE);
    let is_short = len.map_err(Error::io(released::FILE))? <= Some(NOTE_BYTES_MAX);
    match (is_short, is_migrated) {
        (true, true) => Ok(Layout::Current),
        (true, false) if has_note(directory)? => Ok(Layout::Current),
        (_, false) => Ok(Layout::Released),
        (false, true) => bail!(
            "kv.redb is an older copy that was put back after the directory had been migrated, and \
             the node has lost what it stored since if it runs on that; remove kv.redb to go on \
             with the newer data, or remove this node from its cluster and let it join again with \
             an empty directory"
        ),
    }
}

fn has_note(directory: &mut dyn Directory) -> Result<bool, Error> {
    Ok(file::read(directory, released::FILE)?.as_deref() == Some(NOTE))
}

/// Whether [`build`] writes a file of this name.
fn is_rebuilt(name: &str) -> bool {
    let stem = name.strip_suffix(".tmp").unwrap_or(name);
    [IDENTITY, SETTINGS, "journal", "segment", "reserve"].contains(&stem)
        || name.starts_with("segment-")
        || stem == "segment.next"
        || name == NOTE_DRAFT
}

pub(super) fn remove_all(
    directory: &mut dyn Directory,
    is_due: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    let names = directory.names().map_err(Error::io("the directory"))?;
    for name in names.iter().filter(|name| is_due(name)) {
        directory.remove(name).map_err(Error::io(name))?;
    }
    directory.sync_names().map_err(Error::io("the directory"))
}

pub(super) fn raise(directory: &mut dyn Directory, flag: &str) -> Result<(), Error> {
    directory.write(flag, 0, &[]).map_err(Error::io(flag))?;
    directory.sync(flag).map_err(Error::io(flag))?;
    directory.sync_names().map_err(Error::io(flag))
}

/// Marks an empty or unfinished directory as unfinished, and removes the files of a node from it.
pub(super) fn begin_creation(directory: &mut dyn Directory) -> Result<(), Error> {
    raise(directory, CREATING)?;
    remove_node(directory)
}

/// Removes all that a creation has written, whether it is complete or not.
pub(super) fn undo_creation(directory: &mut dyn Directory) -> Result<(), Error> {
    // Without the flag, a crash in between leaves a directory that is refused as damaged.
    let _ = raise(directory, CREATING);
    remove_all(directory, |name| name == released::FILE)?;
    remove_node(directory)?;
    remove_all(directory, |name| name == CREATING)
}

fn remove_node(directory: &mut dyn Directory) -> Result<(), Error> {
    remove_all(directory, |name| {
        let is_lineage = history::stem(name) == LINEAGE;
        is_lineage || is_rebuilt(name) || super::snapshots::is_own(name) || history::is_own(name)
    })
}

/// Completes what [`begin_creation`] has begun, and returns the open journal.
pub(super) fn create<D: Directory>(
    directory: D,
    options: Options,
    (identity, settings): (&Identity, &[u8]),
    record: &[u8],
) -> anyhow::Result<Journal<D>> {
    let mut journal = build(directory, options, (identity, settings), |journal| {
        let mut batch = Batch::new();
        batch.push(STREAM, &[record]);
        Ok(journal.append(&mut batch).map(drop)?)
    })?;
    commit(journal.directory())?;
    Ok(journal)
}

/// Copies the journal of an earlier release, and returns the open copy.
pub(super) fn migrate<D: Directory + Clone>(
    mut directory: D,
    options: Options,
    node: (&Identity, &[u8]),
    released: &Released,
) -> anyhow::Result<Journal<D>> {
    let begun = raise(&mut directory, MIGRATING);
    let begun = begun.and_then(|()| remove_all(&mut directory, is_rebuilt));
    let built = begun
        .map_err(anyhow::Error::from)
        .and_then(|()| build(directory.clone(), options, node, |to| copy(released, to)));
    let built = built.inspect_err(|_| {
        // They would keep a full disk full. The flag goes only when they are gone for good.
        if remove_all(&mut directory, is_rebuilt).is_ok() {
            let _ = directory.remove(MIGRATING);
        }
    });
    let mut journal = built.context(
        "cannot migrate kv.redb, which is unchanged, so the earlier release still runs on it",
    )?;
    commit(journal.directory()).context("cannot complete the migration; start the node again")?;
    Ok(journal)
}

fn copy<D: Directory>(from: &Released, to: &mut Journal<D>) -> anyhow::Result<()> {
    let (mut batch, mut copied) = (Batch::new(), Ok(()));
    from.records(|record| {
        if copied.is_ok() && !batch.is_empty() && batch.len() + record.len() > BATCH_BYTES {
            copied = to.append(&mut batch).map(drop);
        }
        if copied.is_ok() {
            batch.push(STREAM, &[record]);
        }
    })?;
    copied?;
    Ok(to.append(&mut batch).map(drop)?)
}

/// Writes all files of a node, and the note as a draft.
fn build<D: Directory>(
    mut directory: D,
    options: Options,
    (identity, settings): (&Identity, &[u8]),
    fill: impl FnOnce(&mut Journal<D>) -> anyhow::Result<()>,
) -> anyhow::Result<Journal<D>> {
    // The small files come first, because the journal takes what room is left.
    let drafted = directory.write(NOTE_DRAFT, 0, NOTE);
    drafted.map_err(Error::io(NOTE_DRAFT))?;
    identity.store(&mut directory)?;
    file::store(&mut directory, SETTINGS, settings)?;
    let mut journal = Journal::new(directory, options);
    journal.create(fill)?;
    Ok(journal)
}

fn commit(directory: &mut dyn Directory) -> Result<(), Error> {
    file::publish(directory, NOTE_DRAFT, released::FILE)?;
    finish(directory)
}

/// Removes what a completed creation or migration has left, and restores a lost or damaged note.
pub(super) fn finish(directory: &mut dyn Directory) -> Result<(), Error> {
    // A killed process may have renamed the note without making that durable.
    directory.sync_names().map_err(Error::io("the directory"))?;
    remove_all(directory, |name| {
        [CREATING, MIGRATING, ADDRESSES].contains(&name)
    })?;
    if !has_note(directory)?
        && let Err(error) = file::replace(directory, released::FILE, NOTE)
    {
        tracing::warn!("cannot restore the note in kv.redb: {error}");
    }
    Ok(())
}
