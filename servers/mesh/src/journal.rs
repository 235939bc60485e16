//! Frames on disk: numbered files that only grow, and one `fdatasync` for all that came since the last one.
//!
//! A file is a line with the version, then batches. A batch has its length, a checksum of its frames, and a checksum of these two and
//! of its position. Only the last batch can be torn by a crash, and it was not acknowledged; a bad batch before a good one is damage.
//! To shrink the journal the node [begins a new file](Journal::begin_file), writes all its records again, and drops the older files.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

const MAGIC: &[u8] = b"mesh journal 1\n";
const HEADER_LEN: usize = 12;
/// A sync costs much less if the file need not grow. So a file that gets small batches grows ahead, by zeros.
const ZEROS_LEN: usize = 1 << 20;
const SMALL_LEN_MAX: usize = ZEROS_LEN / 32;

/// The journal in one directory, which no other process can open meanwhile.
#[derive(Debug)]
pub struct Journal {
    directory: PathBuf,
    lock: Lock,
    file: File,
    number: u64,
    /// Where the next batch goes, and how long the file is.
    end: u64,
    len: u64,
    /// Room for a header, then the frames that are not written yet.
    batch: Vec<u8>,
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

impl Journal {
    /// Opens or makes the journal, and gives the frames of each stored batch to `replay`.
    ///
    /// # Errors
    /// The directory cannot be used, another process uses it, or a file is damaged.
    pub fn open(
        directory: &Path,
        mut replay: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<Self> {
        fs::create_dir_all(directory)?;
        let lock = File::open(directory)?;
        lock.try_lock().ok().context("another process uses it")?;
        let lock = Lock(lock);
        let (mut number, mut end) = (1, 0);
        for found in numbers(directory)? {
            let path = path(directory, found);
            let read = read(&fs::read(&path)?, &mut replay);
            (number, end) = (found, read.with_context(|| path.display().to_string())?);
        }
        let file = create(&path(directory, number), end)?;
        lock.0.sync_all()?;
        let end = end.max(MAGIC.len() as u64);
        Ok(Self {
            directory: directory.into(),
            lock,
            file,
            number,
            end,
            len: end,
            batch: vec![0; HEADER_LEN],
        })
    }

    /// Adds frames to the next batch.
    pub fn push(&mut self, frames: &[u8]) {
        self.batch.extend_from_slice(frames);
    }

    /// How many bytes wait for [`sync`](Self::sync).
    pub fn unsynced(&self) -> usize {
        self.batch.len() - HEADER_LEN
    }

    /// How many bytes the latest file holds.
    pub fn written(&self) -> u64 {
        self.end
    }

    /// Returns when all that was pushed is durable.
    ///
    /// # Errors
    /// The disk is full or broken. Nobody knows what it holds then, so the process has to end.
    pub fn sync(&mut self) -> anyhow::Result<()> {
        if self.unsynced() == 0 {
            return Ok(());
        }
        let header = header(self.end, &self.batch[HEADER_LEN..]).context("a batch of 4 GiB")?;
        self.batch[..HEADER_LEN].copy_from_slice(&header);
        let end = self.end + self.batch.len() as u64;
        if end > self.len && self.batch.len() <= SMALL_LEN_MAX {
            self.batch.resize(ZEROS_LEN, 0);
        }
        self.file.write_all_at(&self.batch, self.end)?;
        self.file.sync_data()?;
        self.len = self.len.max(self.end + self.batch.len() as u64);
        self.end = end;
        self.batch.truncate(HEADER_LEN);
        Ok(())
    }

    /// Later batches go into a new file.
    pub fn begin_file(&mut self) -> anyhow::Result<()> {
        self.number += 1;
        self.file = create(&path(&self.directory, self.number), 0)?;
        (self.end, self.len) = (MAGIC.len() as u64, MAGIC.len() as u64);
        Ok(self.lock.0.sync_all()?)
    }

    /// Deletes all files but the latest, which holds everything by now.
    pub fn drop_older_files(&mut self) -> anyhow::Result<()> {
        self.sync()?;
        for number in numbers(&self.directory)? {
            if number < self.number {
                fs::remove_file(path(&self.directory, number))?;
            }
        }
        Ok(())
    }
}

fn path(directory: &Path, number: u64) -> PathBuf {
    directory.join(format!("journal-{number}"))
}

/// Of the files that there are, the oldest first.
fn numbers(directory: &Path) -> anyhow::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        let number = name.to_str().and_then(|it| it.strip_prefix("journal-"));
        numbers.extend(number.and_then(|it| it.parse::<u64>().ok()));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Opens a file and keeps its first `len` bytes. They are synced, because a killed process may have left them in the cache only.
fn create(path: &Path, len: u64) -> anyhow::Result<File> {
    let file = File::options()
        .create(true)
        .write(true)
        .truncate(false)
        .open(path)?;
    file.set_len(len)?;
    if len == 0 {
        file.write_all_at(MAGIC, 0)?;
    }
    file.sync_all()?;
    Ok(file)
}

fn header(position: u64, frames: &[u8]) -> Option<[u8; HEADER_LEN]> {
    let mut header = [0; HEADER_LEN];
    header[..4].copy_from_slice(&u32::try_from(frames.len()).ok()?.to_le_bytes());
    header[4..8].copy_from_slice(&crc32fast::hash(frames).to_le_bytes());
    let seal = seal(position, &header[..8]);
    header[8..].copy_from_slice(&seal);
    Some(header)
}

/// With the position in it, a value that looks like a batch is not taken for one.
fn seal(position: u64, header: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&position.to_le_bytes());
    hasher.update(header);
    hasher.finalize().to_le_bytes()
}

/// The frames of the batch at this position, if there is a sound one.
fn batch(file: &[u8], position: usize) -> Option<&[u8]> {
    let (found, rest) = file.get(position..)?.split_first_chunk::<HEADER_LEN>()?;
    let len = u32::from_le_bytes(*found.first_chunk()?) as usize;
    if len == 0 || len > rest.len() || found[8..] != seal(position as u64, &found[..8]) {
        return None;
    }
    (header(position as u64, &rest[..len])? == *found).then(|| &rest[..len])
}

/// Replays a file, and returns where its sound part ends.
fn read(file: &[u8], replay: &mut impl FnMut(&[u8]) -> anyhow::Result<()>) -> anyhow::Result<u64> {
    if file.len() <= MAGIC.len() {
        return Ok(0);
    }
    ensure!(
        file.starts_with(MAGIC),
        "this is no journal of this version of mesh"
    );
    let mut end = MAGIC.len();
    while let Some(frames) = batch(file, end) {
        replay(frames)?;
        end += HEADER_LEN + frames.len();
    }
    if (end..file.len()).any(|position| batch(file, position).is_some()) {
        bail!("damaged at byte {end}; start a node with a new id and directory instead");
    }
    Ok(end as u64)
}
