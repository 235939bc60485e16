//! An open snapshot file, which stays readable when a newer one replaces it in the directory.
//!
//! `Snapshots::open` returns a [`Source`]. It is read in chunks for a lagging member or a backup,
//! or as a whole to load or verify the saved *map*, the replicated key-value state.

use core::fmt;
use std::io::{ErrorKind, Read, Result, SeekFrom};

use anyhow::{anyhow, ensure};
use node_io::snapshot::Reader;
use node_io::{Directory, Error};
use raft_core::Snapshot;

use super::disk::Contents;
use crate::state::store::{LoadError, Store, discard};

/// [`Store::read`] or [`Store::check`], which take a stream and its length. The outer error is an
/// I/O failure, and the inner one means that the contents are invalid.
type Parse<T> = fn(&mut dyn Read, u64) -> Result<core::result::Result<T, LoadError>>;

/// An open snapshot.
pub struct Source {
    snapshot: Snapshot,
    /// The file's name, for error messages.
    name: String,
    file: OpenFile,
    /// Decodes the framing of a `node-io` snapshot file. `None` for a file of an earlier release,
    /// which holds the bare map.
    reader: Option<Reader>,
}

impl Source {
    pub(super) fn new(
        snapshot: Snapshot,
        name: &str,
        file: Box<dyn Contents>,
        reader: Option<Reader>,
    ) -> Self {
        Self {
            snapshot,
            name: name.to_owned(),
            file: OpenFile(file),
            reader,
        }
    }

    /// The snapshot that the file holds.
    pub fn snapshot(&self) -> Snapshot {
        self.snapshot
    }

    /// Reads a chunk of the saved map.
    ///
    /// # Errors
    /// The file is damaged or cannot be read.
    pub fn read(&mut self, offset: u64, data: &mut [u8]) -> core::result::Result<(), Error> {
        match &mut self.reader {
            Some(reader) => reader.read_at(&mut self.file, offset, data),
            None => self
                .file
                .read(&self.name, offset, data)
                .map_err(Error::io(&self.name)),
        }
    }

    /// Reads the whole snapshot, and builds the map from it.
    pub(super) fn load(self) -> anyhow::Result<Store> {
        self.parse(Store::read)
    }

    /// Checks that the map is intact, and of a version that this program reads.
    pub(super) fn check(self) -> anyhow::Result<()> {
        self.parse(Store::check)
    }

    /// Verifies that the file holds the expected snapshot, and runs `parse` over the saved map.
    fn parse<T>(mut self, parse: Parse<T>) -> anyhow::Result<T> {
        let Snapshot { size, checksum, .. } = self.snapshot;
        let name = self.name.clone();
        let damaged = || Error::damaged(&name, 0, "the checksum of the map is wrong");

        // A saved map ends with its checksum, so the last four bytes show whether the file holds
        // the expected snapshot.
        let mut end = [0; 4];
        self.read(size.checked_sub(4).ok_or_else(damaged)?, &mut end)?;
        ensure!(end == checksum.to_le_bytes(), damaged());

        let parsed = match &mut self.reader {
            Some(reader) => parse(&mut reader.stream(&mut self.file), size)?,
            None => {
                self.file.0.rewind().map_err(Error::io(&name))?;
                parse(&mut self.file.0, size).map_err(Error::io(&name))?
            }
        };
        parsed.map_err(|error| match error {
            LoadError::Version(_) | LoadError::Operations(_) => {
                anyhow!("{name} is a {error}; if a newer release wrote it, upgrade this program")
            }
            LoadError::Foreign | LoadError::Checksum | LoadError::Malformed => damaged().into(),
        })
    }

    /// Closes the file on another thread. Closing the last handle of a deleted file frees all of
    /// its blocks, which can be slow.
    pub fn close(self) {
        discard(self);
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.snapshot.fmt(formatter)
    }
}

/// A read-only directory in which every name refers to one open file. [`Reader`] reads by name, and
/// the real name may have been deleted.
struct OpenFile(Box<dyn Contents>);

impl Directory for OpenFile {
    fn len(&mut self, _: &str) -> Result<Option<u64>> {
        Ok(Some(self.0.seek(SeekFrom::End(0))?))
    }

    fn read(&mut self, _: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        self.0.seek(SeekFrom::Start(offset))?;
        self.0.read_exact(into)
    }

    fn names(&mut self) -> Result<Vec<String>> {
        Err(ErrorKind::Unsupported.into())
    }

    fn write(&mut self, _: &str, _: u64, _: &[u8]) -> Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync(&mut self, _: &str) -> Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn rename(&mut self, _: &str, _: &str) -> Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn remove(&mut self, _: &str) -> Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync_names(&mut self) -> Result<()> {
        Err(ErrorKind::Unsupported.into())
    }
}
