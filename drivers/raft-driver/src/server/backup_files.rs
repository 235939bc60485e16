//! The files of a backup, for the program `quorate`, which has neither a node nor the state's type.
//!
//! The public items are not a stable API.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::path::Path;

use node_io::{ClusterId, Directory};
use raft_core::EntryId;
use serde::Serialize;

use super::SnapshotReader;
use super::apply::state_wrapper::{Front, read_front};
use super::host::{self, Manifest};
use super::jobs::saver::backup_folder;
use super::report::error::{invalid_data, invalid_input};
pub use super::storage::partial::{Partial, sweep};
use super::storage::{Storage, staging};

/// What the backup of a node, or of one group, records.
#[derive(Clone, Debug, Serialize)]
pub struct Contents {
    /// The cluster that has written it. Releases before 5 may not record that.
    pub cluster: Option<String>,
    /// The ids and addresses of that cluster's members or hosts, if they are recorded.
    pub members: Option<BTreeMap<u64, String>>,
    /// The index of the last command in the state, or zero.
    pub index: u64,
    /// The term of that command.
    pub term: u32,
    /// The [`VERSION`](super::StateMachine::VERSION) of the program that has written it.
    pub version: u8,
    /// The size of the state, as [`extract`] writes it.
    pub state_bytes: u64,
    /// In a salvaged file: the number of commands that a restore still applies to the state.
    pub unapplied_commands: usize,
}

/// Verifies all checksums of a file, and returns what it records.
///
/// # Errors
///
/// It cannot be read, is damaged, or is no backup. One of a later release fails with `Unsupported`.
pub fn check(
    directory: impl Directory + Clone + Send + 'static,
    name: &str,
) -> io::Result<Contents> {
    let (front, mut state) = open(&Storage::new(directory), name)?;
    let state_bytes = io::copy(&mut state, &mut io::sink()).map_err(explain)?;
    let (clock, roster) = (front.header.clock, &front.header.roster);
    let members = roster.iter();
    let members = BTreeMap::from_iter(members.map(|(id, at)| (id.value(), at.address.clone())));
    let cluster = roster.predecessor(EntryId::ZERO).map(|old| old.cluster);
    Ok(Contents {
        cluster: cluster.map(|cluster| cluster.to_string()),
        members: Some(members).filter(|members| !members.is_empty()),
        index: clock.index,
        term: clock.term,
        version: state.version(),
        state_bytes,
        unapplied_commands: front.tail.len(),
    })
}

/// Copies the bytes that the state has written into a file, and returns their number.
///
/// # Errors
///
/// As [`check`]. Also if the state lacks commands of the file, or `to` cannot be written.
pub fn extract(
    directory: impl Directory + Clone + Send + 'static,
    name: &str,
    to: &mut dyn Write,
) -> io::Result<u64> {
    let (front, mut state) = open(&Storage::new(directory), name)?;
    if !front.tail.is_empty() {
        return Err(invalid_input(format!(
            "it was salvaged, and its state lacks {} of its commands; restore it `--as copy`, back \
             that copy up, and extract the new backup",
            front.tail.len()
        )));
    }
    io::copy(&mut state, to).map_err(explain)
}

/// Reads a file up to its state.
fn open(storage: &Storage, name: &str) -> io::Result<(Front, SnapshotReader)> {
    let (mut reader, _) = storage.open_snapshot(name).map_err(explain)?;
    let front = read_front(&mut reader, u8::MAX, false).map_err(explain)?;
    if !front.header.has_state {
        return Err(invalid_data("it is a checkpoint, and holds no state"));
    }
    Ok((front, reader))
}

/// Replaces the advice of an error that is meant for a data directory.
fn explain(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(node_io::Error::Damaged { offset: 0, .. }) => {
            invalid_data("it is no backup of a service on the drivers, or its beginning is damaged")
        }
        Some(node_io::Error::Damaged { offset, cause, .. }) => invalid_data(format!(
            "it is damaged at byte {offset}: {cause}; use another copy"
        )),
        _ if error.kind() == ErrorKind::Unsupported => {
            let why = "a later release has written it; use the `quorate` of that release";
            io::Error::new(ErrorKind::Unsupported, why)
        }
        _ => error,
    }
}

/// What a file `host-ID.groups` says.
#[derive(Clone, Debug)]
pub struct GroupList {
    /// The cluster of the host.
    pub cluster: String,
    /// The version of the host's catalog. The highest is the newest.
    pub version: u64,
    /// All groups of that cluster, each with the [`fingerprint`] of its file if this backup has
    /// written one.
    pub groups: BTreeMap<String, Option<String>>,
}

impl GroupList {
    /// Whether a file of this name is such a list.
    #[must_use]
    pub fn has_name(name: &str) -> bool {
        Manifest::has_name(name)
    }

    /// Reads a list.
    ///
    /// # Errors
    ///
    /// It cannot be read, is damaged, or is of a later release.
    pub fn load(directory: &mut dyn Directory, name: &str) -> io::Result<Self> {
        let bytes = node_io::file::read(directory, name)?.unwrap_or_default();
        let manifest = str::from_utf8(&bytes).ok().and_then(Manifest::parse);
        let manifest =
            manifest.ok_or_else(|| invalid_data("it is damaged, or of a later release"))?;
        Ok(GroupList {
            cluster: ClusterId::new(manifest.cluster).to_string(),
            version: manifest.version,
            groups: manifest.groups,
        })
    }
}

/// The text by which a list confirms a group's file of `len` bytes.
///
/// # Errors
///
/// The file cannot be read.
pub fn fingerprint(len: u64, file: impl Read) -> io::Result<String> {
    host::fingerprint_from(len, file)
}

/// Whether a file of this name belongs to a host's backup.
#[must_use]
pub fn is_part(name: &str) -> bool {
    host::is_part(name)
}

/// Checks the path of a file that is to be written.
///
/// # Errors
///
/// It is a directory, or the file would be among those of a node.
pub fn check_path(path: &Path) -> io::Result<()> {
    if staging::is_staging(backup_folder(path)?.0.path()) {
        let why = "the node empties that folder; give a path outside of it";
        return Err(invalid_input(why));
    }
    Ok(())
}
