//! The contents of a data directory in memory, to compare, change and put back.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::Result;

pub(crate) const BLOCK: usize = 4096;

/// The files of a directory, by their relative paths.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Files(pub(crate) BTreeMap<PathBuf, Vec<u8>>);

impl Files {
    pub(crate) fn read(directory: &Path) -> Result<Self> {
        let (mut files, mut folders) = (BTreeMap::new(), vec![directory.to_owned()]);
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let path = entry?.path();
                if path.is_dir() {
                    folders.push(path);
                    continue;
                }
                // A node's socket has no contents.
                if !path.is_file() {
                    continue;
                }
                let bytes = match fs::read(&path) {
                    // A node that still runs may have removed the file since it was listed.
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    bytes => bytes?,
                };
                files.insert(path.strip_prefix(directory)?.to_owned(), bytes);
            }
        }
        Ok(Self(files))
    }

    /// Replaces all that is in `directory`.
    pub(crate) fn write(&self, directory: &Path) -> Result<()> {
        wipe(directory)?;
        for (name, bytes) in &self.0 {
            let path = directory.join(name);
            fs::create_dir_all(path.parent().unwrap_or(directory))?;
            fs::write(path, bytes)?;
        }
        Ok(())
    }

    pub(crate) fn blocks(&self) -> usize {
        self.0.values().map(|it| it.len().div_ceil(BLOCK)).sum()
    }

    /// Whether the first line of a file begins with these words.
    pub(crate) fn has(&self, header: &str) -> bool {
        self.0.values().any(|it| it.starts_with(header.as_bytes()))
    }
}

/// Leaves an empty directory, as a volume does that was not mounted.
pub(crate) fn wipe(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    Ok(fs::create_dir_all(directory)?)
}
