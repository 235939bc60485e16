//! Closes a data directory to other users, on Unix.
//!
//! An early release, an operator or a container runtime may have made the directory with the usual
//! modes. So each start takes all rights from the users outside its group. The group keeps its
//! rights, because a backup tool or a volume's owner may depend on them.
//!
//! A directory of another owner cannot be changed, so its entries are closed instead. A shared one
//! such as `/tmp` has the files of other programs too. There the node closes only those that it
//! writes.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::Result;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::Path;

use crate::private;

/// The rights of users outside a file's group.
const OTHERS: u32 = 0o007;
/// Marks a directory in which all users keep files.
const STICKY: u32 = 0o1000;

/// Closes the directory, or else its entries. It goes on after an error, and returns the first.
pub(super) fn close_directory(path: &Path) -> Result<()> {
    let is_root = path.canonicalize()?.parent().is_none();
    let is_shared = is_root || fs::metadata(path)?.mode() & STICKY != 0;
    if is_shared || close(path).is_ok() {
        return Ok(());
    }

    let close_entry = |entry: Result<fs::DirEntry>| {
        let entry = entry?;
        // A link may lead anywhere.
        if !entry.file_type()?.is_symlink() {
            close(&entry.path())?;
        }
        Ok(())
    };
    fs::read_dir(path)?
        .map(close_entry)
        .fold(Ok(()), Result::and)
}

/// Takes all rights to a file or a directory from the users outside its group.
pub(super) fn close(path: &Path) -> Result<()> {
    let mode = fs::metadata(path)?.mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

/// Options for writing, with which the group may use a new file as it may use `model`.
pub(super) fn options_like(model: &File) -> Result<OpenOptions> {
    let mut options = private::options();
    options.mode(0o600 | (model.metadata()?.mode() & 0o060));
    Ok(options)
}
