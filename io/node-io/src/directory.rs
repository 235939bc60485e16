//! The data directory: a trait for the file operations of a node, and its file system
//! implementation.
//!
//! The journal, snapshots and small files do all their I/O through `Directory`. `Folder` implements
//! it on the file system, and tests substitute a directory that simulates power loss.

#[cfg(unix)]
mod access;
mod rename;

use std::fs::{self, File, TryLockError};
use std::io::{Error, ErrorKind, Read as _, Result, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::background::{Background, Job, Zeroing, is_unlinked};
use crate::sorted::SortedMap;
use crate::{descriptors, private};
use rename::rename;

/// A file of at most this length is freed at once, because another thread would save no time.
const SMALL_FILE_BYTES_MAX: u64 = 1 << 20;

/// A flat directory. Every method returns the operating system's error on failure.
///
/// A write is durable after [`sync`](Self::sync) of its file. Creating, renaming or removing a file
/// is durable after [`sync_names`](Self::sync_names).
///
/// The last three methods move slow work to the background, so that it does not delay writes. A
/// wrapper must forward all of them or none.
#[allow(clippy::missing_errors_doc, reason = "the trait states them once")]
pub trait Directory {
    /// The names of all files.
    fn names(&mut self) -> Result<Vec<String>>;
    /// The length of a file in bytes, if it exists.
    fn len(&mut self, name: &str) -> Result<Option<u64>>;
    /// Fills `into` from an offset.
    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()>;
    /// Writes at an offset. A write at offset zero creates the file, or empties it first.
    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()>;
    /// Makes the contents of a file durable.
    fn sync(&mut self, name: &str) -> Result<()>;
    /// Renames a file atomically, replacing any file of the new name.
    fn rename(&mut self, from: &str, to: &str) -> Result<()>;
    /// Removes a file.
    fn remove(&mut self, name: &str) -> Result<()>;
    /// Makes the names of all files durable.
    fn sync_names(&mut self) -> Result<()>;

    /// Removes a file at once, but may free its space later. The default calls
    /// [`remove`](Self::remove).
    fn remove_gradually(&mut self, name: &str) -> Result<()> {
        self.remove(name)
    }

    /// May begin to write `len` zeros to `NAME.tmp`, and renames that to `name` when they are
    /// durable. It never replaces `name`, and reports no error. The default does nothing.
    fn zero_in_background(&mut self, name: &str, len: u64) {
        let _ = (name, len);
    }

    /// Cancels the zeroing and frees the space of removed files, before it returns.
    fn end_background_work(&mut self) {}
}

/// A directory of the operating system, locked against other processes. Clones share the lock.
///
/// A sync is `fdatasync` on Linux, `F_FULLFSYNC` on macOS and `FlushFileBuffers` on Windows.
/// Windows documents no way to sync a directory, so renames use `MOVEFILE_WRITE_THROUGH` there,
/// and this crate gives every file its final name by a rename. A rename is repeated there for two
/// seconds while another program, such as a virus scanner, holds the file.
///
/// A locked folder starts one thread when it first has background work, and its last clone joins
/// that thread. A write that finds the disk full ends that work, and is tried again.
///
/// While the process has no free file descriptor, a locked folder warns and waits for one. That
/// blocks the calling thread, so a program that serves clients on it must limit their number.
///
/// On Unix, only the owner may read a new directory and its files. [`open`](Self::open) closes an
/// existing directory to the users outside its group, or else its entries, and only warns if that
/// fails. The group has the same rights to a new file as to the file `lock`, less the umask.
///
/// On Unix, [`remove_gradually`](Directory::remove_gradually) shortens a large file in steps. A
/// file with another hard link stays whole, and so does one from [`open_file`](Self::open_file)
/// until it is closed. Another program that still reads the file needs a shared `flock` on it.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    /// The files that are kept open: the one that was written last, and any with unsynced writes.
    files: SortedMap<String, Open>,
    /// `None` for an unlocked folder, which also has no background thread.
    lock: Option<Arc<Lock>>,
    /// Whether only the owner may access the files that are written.
    is_private: bool,
    /// Opens a file for writing, and gives a new one its mode.
    options: fs::OpenOptions,
}

/// A file that is kept open between calls.
#[derive(Debug)]
struct Open {
    file: File,
    /// Whether the file was synced after its last write.
    is_synced: bool,
}

/// The directory's lock file, and the background thread that may work while it is locked.
///
/// The file is unlocked explicitly. Closing it would not be enough: a child process that another
/// thread is starting holds a copy of the descriptor until it runs its program.
#[derive(Debug)]
struct Lock {
    file: File,
    background: Background,
}

impl Drop for Lock {
    fn drop(&mut self) {
        // The thread must have ended before another process can lock the directory.
        self.background.stop();
        // If this fails, the lock ends when the last copy is closed.
        let _ = self.file.unlock();
    }
}

impl Folder {
    /// Locks a directory. It is created durably if it is missing, and so are its parents.
    ///
    /// # Errors
    ///
    /// Any I/O error, or [`ErrorKind::ResourceBusy`] if another process holds the lock.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self> {
        let path = path.into();
        let unusable = |error: Error| {
            let why = format!("{} cannot be the data directory: {error}", path.display());
            Error::new(error.kind(), why)
        };
        let sync = |parent: &Path| descriptors::wait(|| Self::unlocked(parent).sync_names());
        create(&path, sync).map_err(unusable)?;

        let lock = descriptors::wait(|| private::options().create(true).open(path.join("lock")));
        let lock = lock.map_err(unusable)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => {
                let why = format!(
                    "{} is in use by another process; stop that one, or give each node its own \
                     directory",
                    path.display()
                );
                Error::new(ErrorKind::ResourceBusy, why)
            }
            TryLockError::Error(error) => unusable(error),
        })?;

        #[cfg(unix)]
        if let Err(error) = access::close_directory(&path) {
            let path = path.display();
            crate::log!(
                warn,
                "other users may be able to read {path}, whose modes cannot be changed: {error}"
            );
        }
        Ok(Folder {
            #[cfg(unix)]
            options: access::options_like(&lock).map_err(unusable)?,
            lock: Some(Arc::new(Lock {
                file: lock,
                background: Background::default(),
            })),
            ..Self::unlocked(path)
        })
    }

    /// A directory that is not a node's own, such as that of a backup. This creates nothing and
    /// takes no lock, so keep no journal in it.
    pub fn unlocked(path: impl Into<PathBuf>) -> Self {
        let mut path = path.into();
        // The parent of a bare file name is empty.
        if path.as_os_str().is_empty() {
            path.push(".");
        }
        Folder {
            path,
            files: SortedMap::new(),
            lock: None,
            is_private: false,
            options: private::options(),
        }
    }

    /// Restricts the files that this folder and its later clones write to their owner, for secrets.
    /// On Unix their mode is 0600 from the first byte, even where others may read the directory.
    #[must_use]
    pub fn private(mut self) -> Self {
        self.is_private = true;
        self
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Opens a file for reading. It stays whole while it is open, even if it is removed.
    ///
    /// # Errors
    ///
    /// It is missing, or cannot be opened or locked.
    pub fn open_file(&self, name: &str) -> Result<File> {
        let file = self.with_descriptor(|| File::open(self.path.join(name)))?;
        let locked = file.try_lock_shared();
        // It may have been removed and shortened before it was locked.
        if is_unlinked(&file)? {
            return Err(ErrorKind::NotFound.into());
        }
        locked?;
        Ok(file)
    }

    /// Calls `open`. A node cannot go on without its own directory, so that one waits for a free
    /// descriptor. A backup or background work can fail instead.
    fn with_descriptor<T>(&self, mut open: impl FnMut() -> Result<T>) -> Result<T> {
        match self.lock {
            Some(_) => descriptors::wait(open),
            None => open(),
        }
    }

    /// Passes a job to the background thread. An unlocked folder has none, and drops the job.
    fn submit(&self, job: Job) {
        if let Some(lock) = &self.lock {
            // The thread's own folder must not share the lock. Otherwise the lock would never be
            // dropped, and the thread never stopped.
            lock.background.submit(job, || Folder {
                lock: None,
                ..self.clone()
            });
        }
    }

    /// Calls `change`. If the disk is full, it ends the background work, which may hold the missing
    /// space, and calls `change` once more.
    fn retry_if_full(&mut self, change: impl Fn(&mut Self) -> Result<()>) -> Result<()> {
        match change(self).map_err(|error| (error.kind(), error)) {
            Err((ErrorKind::StorageFull | ErrorKind::QuotaExceeded, _)) if self.lock.is_some() => {
                self.end_background_work();
                change(self)
            }
            changed => changed.map_err(|(_, error)| error),
        }
    }

    /// The open file of this name. It is opened, or created, if it is not open yet.
    fn file(&mut self, name: &str) -> Result<&mut Open> {
        if !self.files.contains_key(name) {
            // An open file would keep its space after a clone has removed it.
            self.files.retain(|_, open| !open.is_synced);
            let mut options = self.options.clone();
            options.read(true).create(true).truncate(false);
            let file = self.with_descriptor(|| {
                if self.is_private {
                    open_private(&mut options, &self.path.join(name))
                } else {
                    options.open(self.path.join(name))
                }
            })?;
            // A file that cannot be closed is still the node's to use.
            #[cfg(unix)]
            let _ = access::close(&self.path.join(name));
            let is_synced = false;
            self.files.insert(name.to_owned(), Open { file, is_synced });
        }
        let open = self.files.get_mut(name);
        open.ok_or_else(|| ErrorKind::NotFound.into())
    }
}

impl Clone for Folder {
    fn clone(&self) -> Self {
        Folder {
            path: self.path.clone(),
            files: SortedMap::new(),
            lock: self.lock.clone(),
            is_private: self.is_private,
            options: self.options.clone(),
        }
    }
}

/// Creates a directory and its missing ancestors, durably. The name of a directory is stored in its
/// parent, so the parent of each new one is synced.
fn create(path: &Path, mut sync: impl FnMut(&Path) -> Result<()>) -> Result<()> {
    let is_missing = |path: &&Path| !path.as_os_str().is_empty() && !path.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    // The ancestors get the usual mode, because other users may keep directories there.
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    // The second call accepts an existing directory, and otherwise repeats the error.
    private::create_dir(path).or_else(|_| fs::create_dir_all(path))?;
    let mut parents = missing.into_iter().filter_map(Path::parent);
    parents.try_for_each(&mut sync)
}

/// Opens a file with the mode 0600.
#[cfg(unix)]
fn open_private(options: &mut fs::OpenOptions, path: &Path) -> Result<File> {
    use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
    let file = options.mode(0o600).open(path)?;
    // A crash may have left the file, with another mode.
    file.set_permissions(fs::Permissions::from_mode(0o600))?;
    Ok(file)
}

#[cfg(not(unix))]
fn open_private(options: &mut fs::OpenOptions, path: &Path) -> Result<File> {
    options.open(path)
}

#[cfg(unix)]
fn write_at(file: &File, offset: u64, bytes: &[u8]) -> Result<()> {
    std::os::unix::fs::FileExt::write_all_at(file, bytes, offset)
}

#[cfg(not(unix))]
fn write_at(mut file: &File, offset: u64, bytes: &[u8]) -> Result<()> {
    file.seek(SeekFrom::Start(offset))?;
    std::io::Write::write_all(&mut file, bytes)
}

impl Directory for Folder {
    fn names(&mut self) -> Result<Vec<String>> {
        let name =
            |entry: Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        self.with_descriptor(|| fs::read_dir(&self.path))?
            .map(name)
            .collect()
    }

    fn len(&mut self, name: &str) -> Result<Option<u64>> {
        match fs::metadata(self.path.join(name)) {
            Ok(metadata) => Ok(Some(metadata.len())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        let mut file = self.with_descriptor(|| File::open(self.path.join(name)))?;
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(into).or_else(|error| {
            if is_unlinked(&file)? {
                // A clone has removed the file meanwhile, and it was shortened.
                Err(ErrorKind::NotFound.into())
            } else {
                Err(error)
            }
        })
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        if offset == 0 {
            // A clone may have renamed or removed the file that is open under this name.
            self.files.remove(name);
        }
        self.retry_if_full(|folder| {
            let open = folder.file(name)?;
            open.is_synced = false;
            if offset == 0 {
                open.file.set_len(0)?;
            }
            write_at(&open.file, offset, bytes)
        })
    }

    fn sync(&mut self, name: &str) -> Result<()> {
        let open = self.file(name)?;
        open.file.sync_data()?;
        open.is_synced = true;
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        self.files.remove(from);
        self.files.remove(to);
        let (from, to) = (self.path.join(from), self.path.join(to));
        self.retry_if_full(|_| rename(from.as_path(), to.as_path()))
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        self.files.remove(name);
        fs::remove_file(self.path.join(name))
    }

    fn sync_names(&mut self) -> Result<()> {
        if cfg!(unix) {
            // Only the `open` is repeated. After a failed sync, another one could succeed falsely.
            self.with_descriptor(|| File::open(&self.path))?
                .sync_all()?;
        }
        Ok(())
    }

    fn remove_gradually(&mut self, name: &str) -> Result<()> {
        let is_large = cfg!(unix) && self.len(name)? > Some(SMALL_FILE_BYTES_MAX);
        // The open descriptor keeps the file's blocks allocated after its name is gone.
        let file = is_large.then(|| File::options().write(true).open(self.path.join(name)));
        self.remove(name)?;
        if let Some(Ok(file)) = file {
            self.submit(Job::Free(file));
        }
        Ok(())
    }

    fn zero_in_background(&mut self, name: &str, len: u64) {
        self.submit(Job::Zero(Zeroing::new(name, len)));
    }

    fn end_background_work(&mut self) {
        if let Some(lock) = &self.lock {
            lock.background.end_jobs();
        }
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Folder {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Folder({=str})", &self.path.to_string_lossy());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_new_directory_is_synced_in_its_parent() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("cluster/n1");
        let synced = || {
            let mut synced = Vec::new();
            let sync = |parent: &Path| {
                assert!(path.exists(), "first created, then synced");
                synced.push(parent.to_owned());
                Ok(())
            };
            create(&path, sync).unwrap();
            synced
        };
        assert_eq!(synced(), [&root.path().join("cluster"), root.path()]);
        assert!(synced().is_empty());
    }

    #[test]
    fn a_directory_that_cannot_be_opened_is_named() {
        let root = tempfile::tempdir().unwrap();
        let (file, unlockable) = (root.path().join("file"), root.path().join("unlockable"));
        fs::write(&file, "").unwrap();
        fs::create_dir_all(unlockable.join("lock")).unwrap();
        for path in [file.join("below"), file, unlockable] {
            let error = Folder::open(&path).unwrap_err().to_string();
            assert!(error.contains(path.to_str().unwrap()), "{error}");
        }
    }

    #[test]
    fn a_change_that_finds_the_disk_full_is_repeated_without_the_background_work() {
        let root = tempfile::tempdir().unwrap();
        let mut folder = Folder::open(root.path()).unwrap();
        folder.zero_in_background("next", 1 << 30);
        while folder.names().unwrap() == ["lock"] {
            std::thread::yield_now();
        }
        let change = |folder: &mut Folder| match folder.len("next.tmp")? {
            Some(_) => Err(ErrorKind::StorageFull.into()),
            None => Ok(()),
        };
        folder.retry_if_full(change).unwrap();
    }
}
