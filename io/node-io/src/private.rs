//! Creates files and directories that only their owner may read, for data and backups that are not
//! written through a [`Folder`](crate::Folder).
//!
//! On Unix their modes are 0600 and 0700. Elsewhere they inherit the permissions of their parent.
//! An existing file keeps its mode.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

/// As [`File::options`], for writing.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.write(true);
    #[cfg(unix)]
    options.mode(0o600);
    options
}

/// As [`File::create`].
///
/// # Errors
///
/// The operating system's error.
pub fn create_file(path: impl AsRef<Path>) -> io::Result<File> {
    options().create(true).truncate(true).open(path)
}

/// As [`std::fs::create_dir`]. It does not sync the parent.
///
/// # Errors
///
/// The operating system's error, also if the directory exists.
pub fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    let builder = &mut DirBuilder::new();
    #[cfg(unix)]
    builder.mode(0o700);
    builder.create(path)
}
