//! A node's directory: a folder of the file system, or in a simulation that of the current machine.

use std::io::{Read, Result, Seek};
use std::path::Path;

use node_io::journal::Options;
use node_io::{Directory, Folder};

#[cfg(test)]
use crate::base::simulated;

/// A handle to a data directory. Clones share its lock.
#[derive(Clone, Debug)]
pub struct Disk {
    folder: Folder,
    /// Takes the place of `folder`.
    #[cfg(test)]
    simulated: Option<node_io::testing::SimulatedDirectory>,
}

/// A file that is open for reading.
pub(super) trait Contents: Read + Seek + Send {}

impl<T: Read + Seek + Send> Contents for T {}

impl Disk {
    /// As [`Folder::open`].
    pub(crate) fn open(path: &Path) -> Result<Self> {
        let mut disk = Self::unlocked(path);
        #[cfg(test)]
        if disk.simulated.is_some() {
            return Ok(disk);
        }
        disk.folder = Folder::open(path)?;
        Ok(disk)
    }

    /// As [`Folder::unlocked`].
    pub(crate) fn unlocked(path: &Path) -> Self {
        Self {
            folder: Folder::unlocked(path),
            #[cfg(test)]
            simulated: simulated::current().map(|machine| machine.directory.borrow().clone()),
        }
    }

    /// The sizes of the journal's files.
    pub(super) fn journal_options() -> Options {
        #[cfg(test)]
        if let Some(machine) = simulated::current() {
            return machine.journal;
        }
        Options::new()
    }

    /// The folder, for code that no simulation runs.
    pub(crate) fn real(&self) -> &Folder {
        &self.folder
    }

    pub(crate) fn path(&self) -> &Path {
        self.folder.path()
    }

    /// As [`Folder::open_file`].
    pub(super) fn open_file(&mut self, name: &str) -> Result<Box<dyn Contents>> {
        #[cfg(test)]
        if let Some(directory) = &mut self.simulated {
            let bytes = node_io::file::read(directory, name)?;
            let bytes = bytes.ok_or(std::io::ErrorKind::NotFound)?;
            return Ok(Box::new(std::io::Cursor::new(bytes)));
        }
        Ok(Box::new(self.folder.open_file(name)?))
    }

    /// The free space, or `u64::MAX` if the system does not report it.
    pub(super) fn free_bytes(&self) -> u64 {
        #[cfg(test)]
        if let Some(machine) = simulated::current() {
            return machine.free_bytes();
        }
        // A file system that reports no blocks at all does not know its size.
        let disk = rustix::fs::statvfs(self.path())
            .ok()
            .filter(|disk| disk.f_blocks > 0);
        disk.map_or(u64::MAX, |disk| disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn directory(&mut self) -> &mut dyn Directory {
        #[cfg(test)]
        if let Some(directory) = &mut self.simulated {
            return directory;
        }
        &mut self.folder
    }
}

impl Directory for Disk {
    fn names(&mut self) -> Result<Vec<String>> {
        self.directory().names()
    }

    fn len(&mut self, name: &str) -> Result<Option<u64>> {
        self.directory().len(name)
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        self.directory().read(name, offset, into)
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        self.directory().write(name, offset, bytes)
    }

    fn sync(&mut self, name: &str) -> Result<()> {
        #[cfg(test)]
        if let Some(machine) = simulated::current().filter(|_| name.starts_with("segment-")) {
            machine.journal_syncs.update(|count| count + 1);
        }
        self.directory().sync(name)
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        self.directory().rename(from, to)
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        self.directory().remove(name)
    }

    fn sync_names(&mut self) -> Result<()> {
        self.directory().sync_names()
    }

    fn remove_gradually(&mut self, name: &str) -> Result<()> {
        self.directory().remove_gradually(name)
    }

    fn zero_in_background(&mut self, name: &str, len: u64) {
        self.directory().zero_in_background(name, len);
    }

    fn end_background_work(&mut self) {
        self.directory().end_background_work();
    }
}
