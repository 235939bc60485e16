//! A short path to a directory, for a socket whose own path does not fit into an address.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::symlink;
use std::path::{self, Path, PathBuf};

/// A path that leads to a directory until this value is dropped.
pub(super) enum Alias {
    /// The entry of an open directory in Linux's `/proc`. It needs no writable file system.
    Descriptor(File),
    /// A symbolic link in `/tmp`. The temporary directory of a Mac's user has too long a path.
    Link(PathBuf),
}

impl Alias {
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        let alias = Alias::Descriptor(File::open(directory)?);
        if alias.path().is_dir() {
            Ok(alias)
        } else {
            Self::link(directory)
        }
    }

    fn link(directory: &Path) -> io::Result<Self> {
        let link = PathBuf::from(format!("/tmp/quorate-{:016x}", crate::random()?));
        symlink(path::absolute(directory)?, &link)?;
        Ok(Alias::Link(link))
    }

    pub(super) fn path(&self) -> PathBuf {
        match self {
            Alias::Descriptor(open) => format!("/proc/self/fd/{}", open.as_raw_fd()).into(),
            Alias::Link(link) => link.clone(),
        }
    }
}

impl Drop for Alias {
    fn drop(&mut self) {
        if let Alias::Link(link) = self {
            // A link that remains does no harm.
            let _ = fs::remove_file(link);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_leads_to_its_directory_until_it_is_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let alias = Alias::link(directory.path()).unwrap();
        let path = alias.path();
        fs::write(path.join("file"), "").unwrap();
        drop(alias);
        assert!(directory.path().join("file").exists());
        assert!(!path.is_symlink());
    }
}
