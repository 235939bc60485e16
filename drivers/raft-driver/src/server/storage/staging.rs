//! The folders of a data directory through which a backup passes on its way to or from `quorate`.
//!
//! Such a *staged* copy shares its disk with the journal, and a node stops if that cannot grow. The
//! journal's reserve is no help, because the copy would take that space as soon as it is freed. So
//! a copy must leave some space free, and is discarded if the node then needs it.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::server::socket;

/// The folder of a running node or host.
pub(crate) const OUTGOING: &str = "outgoing-backup";
/// The folder of a process in maintenance. The call that has started a node removes it, while that
/// node may already use the other one.
pub(crate) const OF_MAINTENANCE: &str = "maintenance.files";

/// What a copy leaves free. The journal grows in segments of 8 MiB.
const FREE_BYTES_MIN: u64 = 32 << 20;

/// Whether a folder is one for staged copies. An operator's own folder may have such a name too,
/// but has no socket beside it.
pub(crate) fn is_staging(folder: &Path) -> bool {
    (folder.ends_with(OUTGOING) || folder.ends_with(OF_MAINTENANCE))
        && folder.with_file_name(socket::NAME).exists()
}

/// Fails unless a copy in this folder may grow by so many bytes.
pub(crate) fn check_room(folder: &Path, bytes: u64) -> io::Result<()> {
    // The folder is gone if the copy has had to give way, but its writer still has the file.
    if !folder.is_dir()
        || free_bytes(folder).is_some_and(|free| free < FREE_BYTES_MIN.saturating_add(bytes))
    {
        return Err(no_room());
    }
    Ok(())
}

/// Whether the node has used up half of the space that a copy in this folder has left.
pub(crate) fn must_give_way(folder: &Path) -> bool {
    free_bytes(folder).is_some_and(|free| free < FREE_BYTES_MIN / 2)
}

/// The error for a copy that does not fit.
pub(crate) fn no_room() -> io::Error {
    io::Error::other(
        "the data directory has no room for a copy of the backup; free some space, or give a path \
         that the node sees, with `--by-node`",
    )
}

/// Replaces the error of a full disk or quota with [`no_room`].
pub(crate) fn explain(error: io::Error) -> io::Error {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => no_room(),
        _ => error,
    }
}

/// The free space, or `None` on a file system that reports no size.
#[cfg(unix)]
fn free_bytes(folder: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(folder).ok()?;
    (disk.f_blocks > 0).then(|| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Other systems have no socket, and so stage nothing.
#[cfg(not(unix))]
fn free_bytes(_: &Path) -> Option<u64> {
    None
}
