//! The chunk files of one server, spread over 64 folders. `Io` stores and reads copies here, and
//! the background tasks verify and delete them. [`crate::chunk`] has the format of a file. Calls
//! that may block run on other threads.
//!
//! A file is written under a temporary name, and renamed only when it is complete and synced. A
//! store succeeds only when the rename is synced too. No store begins once the free space is down
//! to the [reserve](super::space).
//!
//! This module does not know which files the metadata records. It deletes the files that garbage
//! collection passes to it, except for those of another cluster.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind, Read as _, Seek as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use node_io::health::DirectoryWatch;
use node_io::{Complaints, Directory as _, Folder};
use rustix::io::Errno;
use tokio::sync::Semaphore;

use super::blocking;
use super::space::Space;
use crate::chunk::{self, File, FileId, LABEL_BYTES};
use crate::{Error, Result, lock};

pub(crate) const FOLDERS: u64 = 64;
/// A disk with fewer free inodes than this above its reserve is reported as read-only, and gets no
/// repairs. Servers that fill up together differ by a few files, and this margin lets them all be
/// reported as read-only together.
const SPARE_INODES_MIN: u64 = 16;
/// A write that takes longer than this counts as hung. No new write begins until it ends.
const HANG_TIME: Duration = Duration::from_secs(10);
/// For this long after a failed write, the leader sends no repairs here.
const FAILURE_BACKOFF: Duration = Duration::from_secs(5);
/// The most blocking threads for writes, and as many again for all other calls. A hung disk cannot
/// tie up more than these.
const THREADS: usize = 16;

pub(crate) struct Disk {
    /// The folder `chunks`.
    root: PathBuf,
    cluster: u64,
    /// The random suffix of this process's temporary files, which tells them from stale ones.
    suffix: String,
    /// Limits the blocking threads for writes.
    writers: Arc<Semaphore>,
    /// Limits the blocking threads for all other calls.
    readers: Arc<Semaphore>,
    state: Mutex<State>,
    directory: OnceLock<DirectoryWatch>,
    /// Rate-limits the warnings.
    complaints: Complaints,
}

#[derive(Default)]
struct State {
    /// The number of writes begun so far.
    writes: u64,
    /// The start of each unfinished write, by its number, so the first is the oldest.
    in_flight: BTreeMap<u64, Instant>,
    /// When a write last failed.
    failed_write: Option<Instant>,
    /// Whether a sync has failed. It is never reset, because the kernel may have dropped the
    /// unwritten pages, so the success of a later sync proves little.
    has_failed_sync: bool,
    /// Whether every deletion of the last batch failed.
    has_failed_delete: bool,
    space: Option<Space>,
}

/// The step at which storing a file failed.
enum Failure {
    Write(io::Error),
    Sync(io::Error),
}

/// Classifies a read error. It means that the copy is damaged, unless the process merely lacks file
/// descriptors or memory.
fn read_error(error: io::Error) -> Error {
    match Errno::from_io_error(&error) {
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Error::unavailable(error),
        _ => Error::Damaged,
    }
}

impl Disk {
    /// Opens the chunk folders in a data directory, and creates the missing ones.
    pub(crate) fn open(directory: &Path, cluster: u64) -> anyhow::Result<Arc<Self>> {
        let disk = Self {
            root: directory.join("chunks"),
            cluster,
            suffix: format!(".{:x}.tmp", node_io::random()?),
            writers: Arc::new(Semaphore::new(THREADS)),
            readers: Arc::new(Semaphore::new(THREADS)),
            state: Mutex::default(),
            directory: OnceLock::new(),
            complaints: Complaints::default(),
        };
        (0..FOLDERS).try_for_each(|number| fs::create_dir_all(disk.folder(number)))?;
        Folder::unlocked(&disk.root).sync_names()?;
        Folder::unlocked(directory).sync_names()?;
        Ok(Arc::new(disk))
    }

    /// From now on, takes no chunks while the locked data directory is gone.
    pub(crate) fn watch(&self, directory: &Folder) -> io::Result<()> {
        let watch = DirectoryWatch::start(directory)?;
        self.directory.get_or_init(|| watch);
        Ok(())
    }

    /// The path of a folder. `number` wraps around at `FOLDERS`.
    fn folder(&self, number: u64) -> PathBuf {
        self.root.join(format!("{:02x}", number % FOLDERS))
    }

    /// The folder of a file. Adding the chunk's session and number spreads chunks evenly.
    fn folder_of(&self, FileId(chunk, _): FileId) -> PathBuf {
        self.folder(chunk.0.wrapping_add(chunk.1))
    }

    fn path(&self, id: FileId) -> PathBuf {
        self.folder_of(id).join(id.to_string())
    }

    /// Runs any work but a write on a blocking thread.
    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let disk = Arc::clone(self);
        let permit = Arc::clone(&self.readers).acquire_owned().await;
        // The thread holds the permit, because it goes on even if the caller gives up.
        blocking(move || {
            let result = work(&disk);
            drop(permit);
            result
        })
        .await
    }

    /// Logs a problem of this disk, and returns it as an error.
    fn report(&self, why: &str) -> Error {
        self.complaints
            .report(Instant::now(), &format!("{}: {why}", self.root.display()));
        Error::unavailable(why)
    }

    /// Fails, with the reason, if the disk must not take a chunk now.
    fn check_writable(&self) -> Result<()> {
        let state = lock(&self.state);
        let room = state.space.map(|space| space.room());
        let why = if state.has_failed_sync {
            "a sync has failed, so it takes no chunks; check the disk, and restart the server"
        } else if self.directory.get().is_some_and(DirectoryWatch::is_deleted) {
            "the data directory is gone, so it takes no chunks; move it back, or replace the server"
        } else if room.is_some_and(|room| room.bytes == 0) {
            "the disk is full to 95 %, so it takes no chunks; make room, or add a server"
        } else if room.is_some_and(|room| room.files == 0) {
            "the disk is short of inodes, so it takes no chunks; make room, or add a server"
        } else if state
            .in_flight
            .values()
            .next()
            .is_some_and(|began| began.elapsed() > HANG_TIME)
        {
            "a write hangs, so it takes no chunks; check the disk"
        } else {
            return Ok(());
        };
        Err(self.report(why))
    }

    /// Whether to report this disk to the leader as writable. This is stricter than
    /// `check_writable`.
    pub(crate) fn is_writable(&self) -> bool {
        self.check_writable().is_ok()
            && self
                .space()
                .is_none_or(|space| space.room().files >= SPARE_INODES_MIN)
            && lock(&self.state)
                .failed_write
                .is_none_or(|failed| failed.elapsed() > FAILURE_BACKOFF)
    }

    /// The space at the last measurement.
    pub(crate) fn space(&self) -> Option<Space> {
        lock(&self.state).space
    }

    /// Measures and records the free space. It blocks.
    fn measure_now(&self) -> io::Result<Space> {
        let probe = self.folder(0).join(format!("probe{}", self.suffix));
        let space = Space::measure(&self.root, &probe)?;
        lock(&self.state).space = Some(space);
        Ok(space)
    }

    pub(crate) async fn measure(self: &Arc<Self>) -> Result<Space> {
        self.run(Self::measure_now)
            .await
            .map_err(Error::unavailable)
    }

    /// Stores a copy. Returns when the file and its directory entry are synced.
    pub(crate) async fn store(self: &Arc<Self>, file: File, data: Bytes) -> Result<()> {
        self.check_writable()?;
        let disk = Arc::clone(self);
        let permit = Arc::clone(&self.writers).acquire_owned().await;

        // A separate task records the end of the write even if the caller has given up.
        let task = tokio::spawn(async move {
            let number = {
                let state = &mut *lock(&disk.state);
                state.writes += 1;
                state.in_flight.insert(state.writes, Instant::now());
                state.writes
            };

            let writer = Arc::clone(&disk);
            let written = blocking(move || {
                let head = file.head(writer.cluster, &data)?;
                let written = writer.write(file.id, number, &head, &data);
                // Between two periodic measurements, writes could use up a small reserve.
                let _ = writer.measure_now();
                Ok(written)
            });
            let written: Result<_> = written.await;

            drop(permit);
            lock(&disk.state).in_flight.remove(&number);
            written?.map_err(|failure| disk.record_failure(failure))
        });
        task.await.map_err(Error::unavailable)?
    }

    /// Records a failed write. A failed sync stops all writes until a restart, unless the disk was
    /// merely full.
    fn record_failure(&self, failure: Failure) -> Error {
        let (Failure::Write(error) | Failure::Sync(error)) = &failure;
        let mut state = lock(&self.state);
        state.failed_write = Some(Instant::now());
        state.has_failed_sync |=
            matches!(failure, Failure::Sync(_)) && error.kind() != ErrorKind::StorageFull;
        self.report(&format!(
            "cannot store a chunk: {error}; make room, or check the disk"
        ))
    }

    /// Writes a file durably, by way of a temporary one that is named after the write's `number`.
    /// It blocks.
    fn write(&self, id: FileId, number: u64, head: &[u8], data: &[u8]) -> Result<(), Failure> {
        let mut folder = Folder::unlocked(self.folder_of(id));
        let temporary = format!("{number}{}", self.suffix);
        let mut write = || {
            // Recreate a folder that has disappeared, and sync the entries that lead to it.
            if !folder.path().exists() {
                fs::create_dir_all(folder.path()).map_err(Failure::Write)?;
                for parent in self.root.ancestors().take(2) {
                    Folder::unlocked(parent)
                        .sync_names()
                        .map_err(Failure::Sync)?;
                }
            }

            // Open the folder first, so that a lack of descriptors is not mistaken for a failed
            // sync.
            let directory = fs::File::open(folder.path()).map_err(Failure::Write)?;
            folder.write(&temporary, 0, head).map_err(Failure::Write)?;
            folder
                .write(&temporary, head.len() as u64, data)
                .map_err(Failure::Write)?;
            folder.sync(&temporary).map_err(Failure::Sync)?;
            folder
                .rename(&temporary, &id.to_string())
                .map_err(Failure::Write)?;
            directory.sync_all().map_err(Failure::Sync)
        };
        write().inspect_err(|_| drop(folder.remove(&temporary)))
    }

    /// Reads and verifies a range of a chunk. It blocks.
    fn read_now(&self, file: File, range: Range<usize>) -> Result<Bytes> {
        let mut open = fs::File::open(self.path(file.id)).map_err(read_error)?;
        file.read(self.cluster, range, |range| {
            let mut bytes = Vec::with_capacity(range.len());
            open.seek(io::SeekFrom::Start(range.start as u64))
                .map_err(read_error)?;
            // Unlike `read_exact`, this does not zero the buffer first.
            while bytes.len() < range.len() {
                match rustix::io::read(&open, rustix::buffer::spare_capacity(&mut bytes)) {
                    Ok(0) => return Err(Error::Damaged),
                    Ok(_) | Err(Errno::INTR) => {}
                    Err(error) => return Err(read_error(error.into())),
                }
            }
            bytes.truncate(range.len());
            Ok(bytes)
        })
    }

    /// Reads from the page cache on the calling thread. Returns `None` instead of waiting for the
    /// disk, and after any error.
    #[cfg(target_os = "linux")]
    fn read_cached(&self, file: File, range: Range<usize>) -> Option<Bytes> {
        use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
        use rustix::io::{ReadWriteFlags, preadv2};
        let flags = OFlags::CLOEXEC | OFlags::NOATIME;
        let open = openat2(
            CWD,
            self.path(file.id),
            flags,
            Mode::empty(),
            ResolveFlags::CACHED,
        )
        .ok()?;
        let read = |range: Range<usize>| {
            let mut bytes = vec![0; range.len()];
            let into = &mut [io::IoSliceMut::new(&mut bytes)];
            let len = preadv2(&open, into, range.start as u64, ReadWriteFlags::NOWAIT);
            (len == Ok(range.len())).then_some(bytes).ok_or(Error::Busy)
        };
        file.read(self.cluster, range, read).ok()
    }

    /// Reads a range of a chunk, and verifies its checksums.
    pub(crate) async fn read(self: &Arc<Self>, file: File, range: Range<usize>) -> Result<Bytes> {
        #[cfg(target_os = "linux")]
        if let Some(bytes) = self.read_cached(file, range.clone()) {
            return Ok(bytes);
        }
        let read = self.run(move |disk| disk.read_now(file, range)).await;
        if read == Err(Error::Damaged) {
            self.report(&format!(
                "the copy {} is missing or damaged; if that recurs, drain this server",
                file.id
            ));
        }
        read
    }

    /// Reads a whole file and verifies its checksums. On Linux the file is dropped from the page
    /// cache first, so that the bytes come from the disk.
    pub(crate) async fn verify(self: &Arc<Self>, file: File) -> Result<()> {
        #[cfg(target_os = "linux")]
        self.run(move |disk| {
            if let Ok(open) = fs::File::open(disk.path(file.id)) {
                let _ = rustix::fs::fadvise(open, 0, None, rustix::fs::Advice::DontNeed);
            }
        })
        .await;
        self.run(move |disk| disk.read_now(file, 0..file.len as usize).map(drop))
            .await
    }

    pub(crate) async fn has(self: &Arc<Self>, id: FileId) -> bool {
        self.run(move |disk| disk.path(id).exists()).await
    }

    /// Returns those of `files` that do not exist.
    pub(crate) async fn missing(self: &Arc<Self>, files: Vec<File>) -> Vec<FileId> {
        let ids = files.into_iter().map(|file| file.id);
        self.run(|disk| ids.filter(|id| !disk.path(*id).exists()).collect())
            .await
    }

    /// Lists the files of one folder, and deletes the temporary files that earlier processes left
    /// there.
    pub(crate) async fn list(self: &Arc<Self>, number: u64) -> Result<Vec<FileId>> {
        let listed = self.run(move |disk| {
            let mut folder = Folder::unlocked(disk.folder(number));
            let names = match folder.names() {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                names => names?,
            };
            let stale = names
                .iter()
                .filter(|name| name.ends_with(".tmp") && !name.ends_with(&disk.suffix));
            // Errors are ignored, because a leftover file only wastes space.
            stale.for_each(|name| drop(folder.remove(name)));
            io::Result::Ok(
                names
                    .iter()
                    .filter_map(|name| FileId::parse(name))
                    .collect(),
            )
        });
        listed.await.map_err(Error::unavailable)
    }

    /// Deletes files, except those of another cluster. Failures are only logged, and remembered for
    /// `can_delete`.
    pub(crate) async fn delete(self: &Arc<Self>, files: Vec<FileId>) {
        let delete = |disk: &Self, id| {
            let path = disk.path(id);
            let mut label = [0; LABEL_BYTES];
            let has_label = fs::File::open(&path)?.read_exact(&mut label).is_ok();
            if has_label && chunk::is_foreign(&label, disk.cluster) {
                Ok(())
            } else {
                fs::remove_file(path)
            }
        };

        let count = files.len();
        let failures = self.run(move |disk| {
            let failures = files.into_iter().filter_map(|id| delete(disk, id).err());
            failures.collect::<Vec<_>>()
        });
        let failures = failures.await;

        if let Some(error) = failures.first() {
            self.report(&format!("cannot delete a chunk: {error}; check the disk"));
        }
        if count > 0 {
            lock(&self.state).has_failed_delete = failures.len() == count;
        }
    }

    /// Returns `false` if all deletions of the last batch failed, as on a file system that has
    /// become read-only.
    pub(crate) fn can_delete(&self) -> bool {
        !lock(&self.state).has_failed_delete
    }
}
