//! The small files that decide how a node treats its peers when it starts.
//!
//! They protect a group from a node that runs on a wiped, copied or restored directory. The peer
//! network (`run::node::network`) consults them at startup, and the commands that create or recover
//! a node prepare them.
//!
//! - `peers`: the node's [`History`] of its own starts and its peers', with which `node-io` detects
//!   an old copy of a directory.
//! - `bootstrap`: a flag file. The node has to give the members of an earlier group time to reach
//!   it before it serves clients.
//! - `lineage`: the group that a restore or a recovery has replaced.
//! - `decided`: the terms of the entries in the snapshot, which members compare to detect
//!   divergence.
//! - `pinned`: the node is a recovered shard, and must not start as a copy. If an earlier release
//!   was given no intent, the file has the peer address at which the shard has to start first.
//! - `copying`: `kv serve` has to recover the node as a copy first. The file has the stated intent,
//!   or in earlier releases perhaps nothing.

use node_io::peer::History;
use node_io::{Directory, Error, file};

use super::layout::{create_flag, remove_all};
use super::legacy;
pub use super::legacy::history::predecessor;

const PEERS: &str = "peers";
const BOOTSTRAP: &str = "bootstrap";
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

/// Migrates a legacy history, and returns what kind of start this is.
///
/// # Errors
/// A file is damaged, or the disk is full or failed. Nothing is lost.
pub fn prepare(directory: &mut dyn Directory) -> Result<Start, Error> {
    let history = History::load(directory)?;
    let has_history = legacy::history::migrate_lives(directory, history)?.is_some();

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
///
/// # Errors
/// The disk is full or failed.
pub fn defer_copy(directory: &mut dyn Directory) -> Result<(), Error> {
    file::store(directory, COPYING, b"copy")
}

/// Undoes [`defer_copy`].
///
/// # Errors
/// The disk has failed.
pub fn cancel_copy(directory: &mut dyn Directory) -> Result<(), Error> {
    remove_all(directory, |name| name == COPYING)
}

/// Keeps a recovered shard from starting as a copy, which the other shards would mistake for the
/// shard itself.
///
/// # Errors
/// The disk is full or failed.
pub fn pin(directory: &mut dyn Directory) -> Result<(), Error> {
    file::store(directory, PINNED, b"")
}

/// Undoes [`pin`].
///
/// # Errors
/// The disk has failed.
pub fn unpin(directory: &mut dyn Directory) -> Result<(), Error> {
    remove_all(directory, |name| name == PINNED)
}

/// Returns `Some` after [`pin`], with the address that an earlier release may have stored.
///
/// # Errors
/// The file is damaged, or the disk has failed.
pub fn pinned(directory: &mut dyn Directory) -> Result<Option<String>, Error> {
    let address = file::load(directory, PINNED)?;
    Ok(address.map(String::from_utf8_lossy_owned))
}

/// Whether a file belongs to the node's current group, so that a node of a new group must not
/// inherit it.
pub(super) fn is_own(name: &str) -> bool {
    let stem = stem(name);
    [PEERS, BOOTSTRAP, FOUNDING, DECIDED, COPYING].contains(&stem)
        || legacy::history::FILES.contains(&stem)
}

/// A file's name without the suffix of a temporary file.
pub(super) fn stem(name: &str) -> &str {
    name.trim_suffix(".tmp")
}

#[cfg(test)]
mod tests {
    use node_io::testing::SimulatedDirectory;

    use super::*;

    #[test]
    fn the_file_copying_keeps_its_format() {
        let mut disk = SimulatedDirectory::new();
        defer_copy(&mut disk).unwrap();
        assert_eq!(file::load(&mut disk, "copying").unwrap().unwrap(), b"copy");
    }
}
