//! Writes a private file under a temporary name, so that its path never has half of it.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use raft_driver::node_io::{Directory as _, Folder};
use raft_driver::server::backup_files::Partial;

/// A file that does not have its name yet. Dropping it removes it.
pub(crate) struct NewFile {
    path: PathBuf,
    folder: Folder,
    partial: Partial,
}

impl NewFile {
    /// Begins the file for a path.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let name = path.file_name().and_then(|name| name.to_str());
        let name = name.ok_or(ErrorKind::InvalidFilename)?;
        let folder = folder_of(path);
        Ok(NewFile {
            path: path.into(),
            partial: Partial::create(folder.path(), name)?,
            folder,
        })
    }

    pub(crate) const fn file(&self) -> &File {
        &self.partial.file
    }

    /// The folder and the name under which the file can be read back.
    pub(crate) fn temporary(&self) -> (Folder, &str) {
        (self.folder.clone(), &self.partial.written)
    }

    /// Gives the file its name, durably, and returns its path.
    pub(crate) fn publish(mut self) -> io::Result<PathBuf> {
        self.partial.file.sync_all()?;
        fs::rename(self.folder.path().join(&self.partial.written), &self.path)?;
        self.folder.sync_names()?;
        Ok(self.path.clone())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // After `publish` there is no such file.
        let _ = self.folder.remove(&self.partial.written);
    }
}

/// The folder that has a path.
pub(crate) fn folder_of(path: &Path) -> Folder {
    Folder::unlocked(path.parent().unwrap_or(path))
}
