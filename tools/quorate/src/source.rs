//! A backup that is to be read: a node's file, a host's directory, or the tar archive of one.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_driver::node_io::Directory;
use raft_driver::server::backup_files::is_part;

/// The name under which a [`Source`] has the file of a node.
pub(crate) const NODE_FILE: &str = "the file";

/// The files of a backup, by their names.
#[derive(Clone)]
pub(crate) struct Source(Arc<BTreeMap<String, Part>>);

/// Where the bytes of one file are.
pub(crate) struct Part {
    path: PathBuf,
    offset: u64,
    pub(crate) bytes: u64,
}

impl Part {
    fn whole(path: PathBuf) -> io::Result<Self> {
        let metadata = fs::metadata(&path)?;
        if !metadata.is_file() {
            let why = format!("{path:?} is no regular file; save the backup in one first");
            return Err(io::Error::other(why));
        }
        Ok(Part {
            path,
            offset: 0,
            bytes: metadata.len(),
        })
    }

    /// Reads the file from this offset on.
    pub(crate) fn read_from(&self, offset: u64) -> io::Result<impl Read + use<>> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(self.offset + offset))?;
        Ok(file.take(self.bytes.saturating_sub(offset)))
    }

    /// Whether it begins with the header of a tar archive.
    fn is_archive(&self) -> io::Result<bool> {
        let mut head = Vec::new();
        self.read_from(0)?.take(262).read_to_end(&mut head)?;
        // A node's state may have any bytes at that place.
        Ok(head.get(257..) == Some(b"ustar") && !head.starts_with(b"node-io "))
    }
}

impl Source {
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        // A scheduled backup may move a link such as `latest` meanwhile.
        let path = path.canonicalize()?;
        let parts = if path.is_dir() {
            list_directory(&path)?
        } else {
            match Part::whole(path)? {
                archive if archive.is_archive()? => list_archive(&archive)?,
                file => [(NODE_FILE.into(), file)].into(),
            }
        };
        if parts.is_empty() {
            return Err(io::Error::other(
                "it has no file GROUP.KIND.backup of a host; the backup of a node is one file",
            ));
        }
        Ok(Source(Arc::new(parts)))
    }

    pub(crate) fn is_of_node(&self) -> bool {
        self.0.contains_key(NODE_FILE)
    }

    pub(crate) fn parts(&self) -> impl Iterator<Item = (&str, &Part)> {
        self.0.iter().map(|(name, part)| (name.as_str(), part))
    }
}

fn list_directory(path: &Path) -> io::Result<BTreeMap<String, Part>> {
    let mut parts = BTreeMap::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        if let Some(name) = part_name(&path) {
            parts.insert(name, Part::whole(path)?);
        }
    }
    Ok(parts)
}

fn list_archive(archive: &Part) -> io::Result<BTreeMap<String, Part>> {
    // Two blocks of zeros end an archive, so each entry has at least those after it.
    const END_BYTES: u64 = 2 * 512;
    let mut parts = BTreeMap::new();
    for entry in tar::Archive::new(File::open(&archive.path)?).entries_with_seek()? {
        let entry = entry?;
        let (offset, bytes) = (entry.raw_file_position(), entry.size());
        if offset.saturating_add(bytes).saturating_add(END_BYTES) > archive.bytes {
            return Err(io::Error::other("the archive is cut off; use another copy"));
        }
        if let Some(name) = part_name(&entry.path()?) {
            let path = archive.path.clone();
            if parts
                .insert(
                    name,
                    Part {
                        path,
                        offset,
                        bytes,
                    },
                )
                .is_some()
            {
                return Err(io::Error::other(
                    "the archive has several backups; unpack it",
                ));
            }
        }
    }
    Ok(parts)
}

/// The name of a file, if that belongs to a host's backup.
fn part_name(path: &Path) -> Option<String> {
    let name = path.file_name()?.to_str()?;
    is_part(name).then(|| name.into())
}

/// The readers of the files take a directory. This one cannot be changed.
impl Directory for Source {
    fn names(&mut self) -> io::Result<Vec<String>> {
        Ok(self.0.keys().cloned().collect())
    }

    fn len(&mut self, name: &str) -> io::Result<Option<u64>> {
        Ok(self.0.get(name).map(|part| part.bytes))
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> io::Result<()> {
        let part = self.0.get(name).ok_or(ErrorKind::NotFound)?;
        part.read_from(offset)?.read_exact(into)
    }

    fn write(&mut self, _: &str, _: u64, _: &[u8]) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync(&mut self, _: &str) -> io::Result<()> {
        Ok(())
    }

    fn rename(&mut self, _: &str, _: &str) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn remove(&mut self, _: &str) -> io::Result<()> {
        Err(ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_names(&mut self) -> io::Result<()> {
        Ok(())
    }
}
