//! File storage: a write-ahead log (the journal) and one file per snapshot, in a data directory.
//!
//! A journal is a row of records: length and its complement (4 bytes each, little endian), the record, its checksum (FNV-1a, 8 bytes), and
//! a last byte that is not zero. So a record that a crash left torn is told from one that is damaged: the first was never acknowledged and
//! is left out, the second is an error. A record whose header or last byte reads as zeros counts as
//! torn even in the middle of the journal, and the records after it are dropped.

use std::borrow::ToOwned as _;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{Error, ErrorKind, Read as _, Result, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::string::String;
use std::sync::Arc;
use std::vec::Vec;
use std::{format, vec};

use raft_core::{EntryId, Snapshot};

use crate::state::fnv1a;
use crate::{Disk, Part, State, Stored, save};

const JOURNAL: &str = "journal";
/// Names under which files are written that are not complete.
const NEW_JOURNAL: &str = "journal.new";
const SAVED: &str = "saved.new";
const RECEIVED: &str = "received.new";
/// Ends a record: where a crash left only the length of a file, zeros stand.
const MARK: u8 = 0xa5;
/// A snapshot is written in pieces of this length.
const PIECE_BYTES: usize = 1 << 16;

/// One directory, as a node needs it. Tests have one that forgets what was not synced.
pub trait Directory {
    /// The names of all files.
    ///
    /// # Errors
    ///
    /// What the system says, here and below.
    fn names(&mut self) -> Result<Vec<String>>;
    /// How long a file is, if there is one.
    ///
    /// # Errors
    ///
    /// What the system says.
    fn len(&mut self, name: &str) -> Result<Option<u64>>;
    /// Reads at a place.
    ///
    /// # Errors
    ///
    /// What the system says.
    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()>;
    /// Writes at a place; offset zero begins the file anew.
    ///
    /// # Errors
    ///
    /// What the system says.
    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()>;
    /// Makes the contents of a file durable.
    ///
    /// # Errors
    ///
    /// What the system says.
    fn sync(&mut self, name: &str) -> Result<()>;
    /// Gives a file another name, in place of what had that.
    ///
    /// # Errors
    ///
    /// What the system says.
    fn rename(&mut self, from: &str, to: &str) -> Result<()>;
    /// Removes a file.
    ///
    /// # Errors
    ///
    /// What the system says.
    fn remove(&mut self, name: &str) -> Result<()>;
    /// Makes the names of all files durable.
    ///
    /// # Errors
    ///
    /// What the system says.
    fn sync_names(&mut self) -> Result<()>;
}

/// A directory of the system. Clones are the same directory.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    /// Those that are written.
    files: BTreeMap<String, File>,
    /// As long as it is open, no other process takes the directory.
    lock: Arc<Lock>,
}

/// A locked file. Closing it would not be enough to unlock it: a child process that another thread
/// is starting holds a copy of the descriptor until it runs its program.
#[derive(Debug)]
struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // If this fails, the lock ends when the last copy is closed.
        let _ = self.0.unlock();
    }
}

impl Folder {
    /// Makes it if there is none, and keeps it to this process.
    ///
    /// # Errors
    ///
    /// What the system says; [`ErrorKind::ResourceBusy`] if another process has it.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        let path = path.into();
        let is_new = !path.exists();
        fs::create_dir_all(&path)?;
        if is_new && let Some(parent) = path.parent() {
            sync_names(parent)?;
        }
        let lock = path.join("lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(lock)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                let why = format!("another process runs the node in {}", path.display());
                Error::new(ErrorKind::ResourceBusy, why)
            }
            TryLockError::Error(error) => error,
        })?;
        Ok(Folder {
            path,
            files: BTreeMap::new(),
            lock: Arc::new(Lock(lock)),
        })
    }

    fn file(&mut self, name: &str) -> Result<&mut File> {
        if !self.files.contains_key(name) {
            let mut options = OpenOptions::new();
            let options = options.read(true).write(true).create(true).truncate(false);
            let file = options.open(self.path.join(name))?;
            self.files.insert(name.to_owned(), file);
        }
        let file = self.files.get_mut(name);
        file.ok_or_else(|| ErrorKind::NotFound.into())
    }
}

impl Clone for Folder {
    fn clone(&self) -> Self {
        Folder {
            path: self.path.clone(),
            files: BTreeMap::new(),
            lock: Arc::clone(&self.lock),
        }
    }
}

/// Windows keeps names by itself, and opens no directory.
fn sync_names(path: &Path) -> Result<()> {
    if cfg!(unix) {
        let is_here = path.as_os_str().is_empty();
        File::open(if is_here { Path::new(".") } else { path })?.sync_all()?;
    }
    Ok(())
}

impl Directory for Folder {
    fn names(&mut self) -> Result<Vec<String>> {
        let name =
            |entry: Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        fs::read_dir(&self.path)?.map(name).collect()
    }

    fn len(&mut self, name: &str) -> Result<Option<u64>> {
        match fs::metadata(self.path.join(name)) {
            Ok(metadata) => Ok(Some(metadata.len())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        // Not one that is kept open: a snapshot that was removed meanwhile would go on taking its room.
        let mut file = File::open(self.path.join(name))?;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(into)
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        let file = self.file(name)?;
        if offset == 0 {
            file.set_len(0)?;
        }
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(bytes)
    }

    fn sync(&mut self, name: &str) -> Result<()> {
        self.file(name)?.sync_data()
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        // Windows renames no file that is open.
        self.files.remove(from);
        self.files.remove(to);
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        self.files.remove(name);
        fs::remove_file(self.path.join(name))
    }

    fn sync_names(&mut self) -> Result<()> {
        sync_names(&self.path)
    }
}

/// A disk of files. Clones are the same disk: one may append, another save and keep, a third read.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Files<D = Folder> {
    directory: D,
    /// Where the journal ends.
    end: u64,
}

impl Files {
    /// A disk in this directory, which is made if there is none.
    ///
    /// # Errors
    ///
    /// What the system says; [`ErrorKind::ResourceBusy`] if another process has it.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        Ok(Files::within(Folder::open(path)?))
    }
}

impl<D: Directory> Files<D> {
    /// A disk in any directory.
    pub const fn within(directory: D) -> Self {
        Files { directory, end: 0 }
    }

    /// The directory.
    pub const fn directory(&mut self) -> &mut D {
        &mut self.directory
    }

    /// A new journal with these bytes takes the place of the old one, and all of it is durable, its name too.
    fn replace(&mut self, bytes: &[u8]) -> Result<()> {
        self.directory.write(NEW_JOURNAL, 0, bytes)?;
        self.publish(NEW_JOURNAL, JOURNAL)?;
        self.end = bytes.len() as u64;
        Ok(())
    }

    fn publish(&mut self, from: &str, to: &str) -> Result<()> {
        self.directory.sync(from)?;
        self.directory.rename(from, to)?;
        self.directory.sync_names()
    }

    /// Removes all snapshots that are older than this one. What cannot be removed now is removed next time.
    fn prune(&mut self, name: &Snapshot) {
        let kept = file_of(name);
        for other in self.directory.names().unwrap_or_default() {
            let index = other.strip_prefix("snapshot-");
            let index = index.and_then(|rest| rest.split('-').next()?.parse::<u64>().ok());
            if index.is_some_and(|index| index <= name.last.index.value()) && other != kept {
                let _ = self.directory.remove(&other);
            }
        }
    }
}

fn file_of(name: &Snapshot) -> String {
    let (last, checksum) = (name.last, name.checksum);
    format!("snapshot-{}-{}-{checksum:08x}", last.index, last.term)
}

/// The first of these records and what follows it; none if there is none, or it is torn.
fn read_record(bytes: &[u8]) -> Result<Option<(&[u8], &[u8])>> {
    let damaged = || Error::new(ErrorKind::InvalidData, "the journal is damaged");
    let Some(([a, b, c, d, inverse @ ..], rest)) = bytes.split_first_chunk::<8>() else {
        return Ok(None);
    };
    let len = u32::from_le_bytes([*a, *b, *c, *d]);
    if matches!(inverse, [.., 0]) {
        return Ok(None); // no record is so long that this byte were zero
    }
    if inverse != &(!len).to_le_bytes() {
        return Err(damaged());
    }
    let Some((record, tail)) = rest.split_at_checked(len as usize) else {
        return Ok(None);
    };
    match tail.split_first_chunk::<9>() {
        None | Some(([.., 0], _)) => Ok(None),
        Some(([sum @ .., MARK], next)) if *sum == fnv1a(None, record).to_le_bytes() => {
            Ok(Some((record, next)))
        }
        Some(_) => Err(damaged()),
    }
}

impl<S: State, D: Directory> Disk<S> for Files<D> {
    type Error = Arc<Error>;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> std::result::Result<(), Self::Error> {
        let Some(len) = self.directory.len(JOURNAL)? else {
            return Ok(());
        };
        let mut bytes = vec![0; usize::try_from(len).map_err(Error::other)?];
        self.directory.read(JOURNAL, 0, &mut bytes)?;
        let mut rest = bytes.as_slice();
        while let Some((record, next)) = read_record(rest)? {
            each(record);
            rest = next;
        }
        // A torn last record was never acknowledged: it goes. The others are stored again, because after a sync that failed a system
        // shows what it has dropped.
        let len = bytes.len() - rest.len();
        Ok(self.replace(bytes.get(..len).unwrap_or_default())?)
    }

    fn append(
        &mut self,
        record: &[&[u8]],
        anew: Option<&Snapshot>,
    ) -> std::result::Result<Stored, Self::Error> {
        let len = record.iter().map(|part| part.len()).sum::<usize>();
        let len = u32::try_from(len).map_err(Error::other)?;
        let mut bytes = Vec::with_capacity(len as usize + 17);
        bytes.extend(len.to_le_bytes());
        bytes.extend((!len).to_le_bytes());
        record.iter().for_each(|part| bytes.extend_from_slice(part));
        let checksum = record
            .iter()
            .fold(fnv1a(None, &[]), |sum, part| fnv1a(Some(sum), part));
        bytes.extend(checksum.to_le_bytes());
        bytes.push(MARK);
        if let Some(name) = anew {
            self.replace(&bytes)?;
            self.prune(name);
        } else {
            self.directory.write(JOURNAL, self.end, &bytes)?;
            self.directory.sync(JOURNAL)?;
            self.end += bytes.len() as u64;
        }
        Ok(Stored::Done(()))
    }

    fn save(
        &mut self,
        state: &S,
        last: EntryId,
    ) -> std::result::Result<Stored<Snapshot>, Self::Error> {
        let (mut piece, mut offset) = (Vec::with_capacity(PIECE_BYTES), 0);
        let mut written = self.directory.write(SAVED, 0, &[]);
        let name = save(state, last, |bytes| {
            piece.extend_from_slice(bytes);
            if piece.len() >= PIECE_BYTES && written.is_ok() {
                written = self.directory.write(SAVED, offset, &piece);
                offset += piece.len() as u64;
                piece.clear();
            }
        });
        written?;
        self.directory.write(SAVED, offset, &piece)?;
        self.publish(SAVED, &file_of(&name))?;
        Ok(Stored::Done(name))
    }

    fn keep(&mut self, part: &Part<'_>) -> std::result::Result<Stored, Self::Error> {
        self.directory.write(RECEIVED, part.offset, part.bytes)?;
        if part.is_last() {
            self.publish(RECEIVED, &file_of(&part.of))?;
        }
        Ok(Stored::Done(()))
    }

    fn read(
        &mut self,
        of: &Snapshot,
        offset: u64,
        into: &mut [u8],
    ) -> std::result::Result<bool, Self::Error> {
        let name = file_of(of);
        let is_there = self.directory.len(&name)? == Some(of.size);
        if is_there {
            self.directory.read(&name, offset, into)?;
        }
        Ok(is_there)
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Folder {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Folder({=str})", &self.path.to_string_lossy());
    }
}
