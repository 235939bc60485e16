//! The small files that decide how a node treats its peers when it starts.
//!
//! They protect a group from a node that runs on a wiped, copied or restored directory. The peer
//! network (`run::node::network`) consults them at startup, and the commands that create or recover
//! a node prepare them.
//!
//! - `peers`: the node's [`History`] of its own starts and its peers', with which `node-io` detects
//!   an old copy of a directory. Earlier releases had the same lines, without a checksum, in
//!   `lives`.
//! - `bootstrap`: a flag file. The node has to give the members of an earlier group time to reach
//!   it before it serves clients.
//! - `lineage`: the group that a restore or a recovery has replaced. Release 4 stored only that
//!   group's id, in hexadecimal, in `restored`.
//! - `decided`: the terms of the entries in the snapshot, which members compare to detect
//!   divergence.
//! - `pinned`: the peer address at which a recovered shard has to start first. It is empty for a
//!   stated successor, which may start anywhere.
//! - `copying`: the stated intent, or nothing. `kv serve` has to recover the node as a copy first.

use node_io::peer::{History, Intent};
use node_io::{ClusterId, Directory, Error, file};

use super::layout::{create_flag, remove_all};

const PEERS: &str = "peers";
const LIVES: &str = "lives";
const BOOTSTRAP: &str = "bootstrap";
const RESTORED: &str = "restored";
pub(super) const LINEAGE: &str = "lineage";
const PINNED: &str = "pinned";
pub(crate) const COPYING: &str = "copying";
pub(crate) const DECIDED: &str = "decided";
/// The file that records which phase of its bootstrap a new group is in.
pub(crate) const FOUNDING: &str = "founding";

/// Whether the node starts on a new directory, and which command created it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// `kv init` or `kv restore` has created the directory, perhaps in place of a member's
    /// directory that was wiped.
    Bootstrap,
    /// The first start after `kv join` or `kv recover`. The operator has given the node its
    /// address, whichever group had that address before.
    First,
    /// Any other start.
    Later,
}

/// Migrates the file `lives` to `peers`, and returns what kind of start this is.
///
/// # Errors
/// A file is damaged, or the disk is full or failed. Nothing is lost.
pub fn prepare(directory: &mut dyn Directory) -> Result<Start, Error> {
    let mut has_history = History::load(directory)?.is_some();
    if let Some(lives) = file::read(directory, LIVES)? {
        // If both files exist, a crash interrupted the migration before it removed `lives`.
        if !has_history {
            let history = str::from_utf8(&lives).ok().and_then(History::parse);
            let history = history.ok_or_else(|| Error::damaged(LIVES, 0, "a line is invalid"));
            history?.store(directory)?;
            has_history = true;
        }
        remove_all(directory, |name| stem(name) == LIVES)?;
    }

    let flag = directory.len(BOOTSTRAP).map_err(Error::io(BOOTSTRAP))?;
    Ok(match (flag, has_history) {
        (Some(_), _) => Start::Bootstrap,
        (None, false) => Start::First,
        (None, true) => Start::Later,
    })
}

/// Makes every start a [`Start::Bootstrap`], until [`end_bootstrap`].
///
/// # Errors
/// The disk is full or failed.
pub fn begin_bootstrap(directory: &mut dyn Directory) -> Result<(), Error> {
    create_flag(directory, BOOTSTRAP)
}

/// Removes the flag file. Call it when the wait has ended without a member of an earlier group
/// having dialled the node.
///
/// # Errors
/// The disk has failed.
pub fn end_bootstrap(directory: &mut dyn Directory) -> Result<(), Error> {
    remove_all(directory, |name| name == BOOTSTRAP)
}

/// Leaves a recovery to the first start at other addresses, which makes the node a copy.
/// `stated` is the value of `--as`.
///
/// # Errors
/// The disk is full or failed.
pub fn defer_copy(directory: &mut dyn Directory, stated: Option<Intent>) -> Result<(), Error> {
    let text = stated.map_or(String::new(), |intent| intent.to_string());
    file::store(directory, COPYING, text.as_bytes())
}

/// The intent that [`defer_copy`] has stored.
///
/// # Errors
/// The file is damaged, or the disk has failed.
pub fn deferred_intent(directory: &mut dyn Directory) -> Result<Option<Intent>, Error> {
    let text = file::load(directory, COPYING)?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&text).parse().ok())
}

/// Undoes [`defer_copy`].
///
/// # Errors
/// The disk has failed.
pub fn cancel_copy(directory: &mut dyn Directory) -> Result<(), Error> {
    remove_all(directory, |name| name == COPYING)
}

/// Requires a recovered shard to start first at this peer address, or lifts that requirement. At
/// another address the node may be a copy, which the other shards would mistake for the shard
/// itself.
///
/// # Errors
/// The disk is full or failed.
pub fn pin(directory: &mut dyn Directory, address: Option<&str>) -> Result<(), Error> {
    match address {
        Some(address) => file::store(directory, PINNED, address.as_bytes()),
        None => remove_all(directory, |name| name == PINNED),
    }
}

/// The address that [`pin`] has stored.
///
/// # Errors
/// The file is damaged, or the disk has failed.
pub fn pinned(directory: &mut dyn Directory) -> Result<Option<String>, Error> {
    let address = file::load(directory, PINNED)?;
    Ok(address.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// The group whose backup the node was restored from, if an earlier build recorded it in the file
/// `restored`.
///
/// # Errors
/// The file is damaged, or the disk has failed.
pub fn predecessor(directory: &mut dyn Directory) -> Result<Option<ClusterId>, Error> {
    let parse = |bytes: Vec<u8>| {
        let group = u64::from_str_radix(String::from_utf8_lossy(&bytes).trim_end(), 16);
        group.map_err(|_| Error::damaged(RESTORED, 0, "it names no group"))
    };
    let group = file::load(directory, RESTORED)?.map(parse).transpose()?;
    Ok(group.map(ClusterId::new))
}

/// Whether a file belongs to the node's current group, so that a node of a new group must not
/// inherit it.
pub(super) fn is_own(name: &str) -> bool {
    [
        PEERS, LIVES, BOOTSTRAP, RESTORED, FOUNDING, DECIDED, COPYING,
    ]
    .contains(&stem(name))
}

/// A file's name without the suffix of a temporary file.
pub(super) fn stem(name: &str) -> &str {
    name.strip_suffix(".tmp").unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use node_io::testing::{Fault, SimulatedDirectory};

    use super::*;

    const TEXT: &str = "own a\nown b\nnode 2 7 c\n";

    /// A directory in which an earlier release has left the file `lives`.
    fn with_lives(text: &str) -> SimulatedDirectory {
        let mut disk = SimulatedDirectory::new();
        file::replace(&mut disk, LIVES, text.as_bytes()).unwrap();
        disk
    }

    #[test]
    fn lives_is_migrated_whole_whichever_operation_is_interrupted() {
        let mut whole = with_lives(TEXT).fork();
        let before = whole.operations();
        prepare(&mut whole).unwrap();
        let operations = whole.operations() - before;
        assert!(operations >= 5, "{operations}");
        for operation in 0..operations {
            for (fault, seed) in
                (0..8).flat_map(|seed| [(Fault::PowerCut, seed), (Fault::Error, seed)])
            {
                let mut disk = with_lives(TEXT);
                disk.inject(operation, fault);
                assert!(prepare(&mut disk).is_err(), "{operation} {fault:?}");
                disk.power_cycle(seed);
                assert_eq!(prepare(&mut disk).unwrap(), Start::Later);
                disk.power_cycle(seed);
                assert_eq!(History::load(&mut disk).unwrap(), History::parse(TEXT));
                assert!(!disk.files().contains_key(LIVES));
            }
        }
    }

    #[test]
    fn the_file_restored_keeps_its_format() {
        let fixture = include_bytes!("../../../tests/specimens/restored-1");
        let mut disk = SimulatedDirectory::new();
        file::replace(&mut disk, RESTORED, fixture).unwrap();
        let group = predecessor(&mut disk).unwrap();
        assert_eq!(group, Some(ClusterId::new(0x0123_4567_89ab_cdef)));
    }

    #[test]
    fn the_file_copying_keeps_its_format() {
        for (intent, text) in [
            (None, ""),
            (Some(Intent::Copy), "copy"),
            (Some(Intent::Successor), "successor"),
        ] {
            let mut disk = SimulatedDirectory::new();
            defer_copy(&mut disk, intent).unwrap();
            let stored = file::load(&mut disk, "copying").unwrap();
            assert_eq!(stored.unwrap(), text.as_bytes());
            assert_eq!(deferred_intent(&mut disk).unwrap(), intent);
        }
    }

    #[test]
    fn a_damaged_file_lives_is_named_and_kept() {
        let mut disk = with_lives("own a\nown");
        let before = disk.files();
        let message = prepare(&mut disk).unwrap_err().to_string();
        assert!(message.contains("lives is damaged"), "{message}");
        assert_eq!(disk.files(), before);
    }
}
