//! The thread of a [`Folder`] that zeroes and frees large files, so that no write waits for that.
//!
//! A `Folder` sends it two kinds of jobs: to fill a file with zeros, which becomes the journal's
//! next segment, and to free the space of a removed file.
//!
//! While a file system allocates or frees many blocks, the syncs of other files wait too. So both
//! are done in steps, each with its own sync. The thread shares nothing but channels. It starts
//! with its first job, and ends before the directory is unlocked.
//!
//! A file's removal is durable before the file is shortened, and only an open descriptor keeps it
//! alive. So a crash leaves nothing to clean up, and no hard link can be made meanwhile.

use std::collections::VecDeque;
use std::fs::{File, TryLockError};
use std::io::Result;
use std::panic::AssertUnwindSafe;
use std::sync::OnceLock;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::journal::BLOCK_BYTES;
use crate::{Directory, Folder, file};

/// The number of bytes that one step zeroes.
const ZERO_STEP_BYTES: u64 = 1 << 20;
/// The number of bytes that one step cuts off the end of a removed file.
const FREE_STEP_BYTES: u64 = 8 << 20;
/// The pause between two steps of freeing, which leaves the disk to other writes.
const FREE_PAUSE: Duration = Duration::from_millis(20);
/// Each removed file takes a descriptor. Those beyond this number are freed at once.
const REMOVED_MAX: usize = 64;
/// The removed files may total this much more than twice the longest of them. Without a limit, they
/// would pile up on a slow disk.
const BACKLOG_BYTES: u64 = 128 << 20;

/// A file of zeros that is being written under a temporary name.
#[derive(Clone, Debug)]
pub(crate) struct Zeroing {
    /// The name that the file gets when it is complete.
    name: String,
    /// The length of the complete file.
    len: u64,
    /// The number of bytes that are zeroed so far.
    written: u64,
}

impl Zeroing {
    pub(crate) fn new(name: &str, len: u64) -> Self {
        let name = name.to_owned();
        let written = 0;
        Self { name, len, written }
    }

    /// Zeroes the next part of the file, or gives the complete file its final name. Returns the
    /// remaining work, or `None` when the work has ended.
    ///
    /// Errors are not reported. The journal then zeroes a file itself, and meets the error again.
    pub(crate) fn step(mut self, directory: &mut dyn Directory) -> Option<Self> {
        let temporary = file::temporary(&self.name);
        // The caller may be about to use an existing file, so that is never replaced.
        if self.written == 0 && !matches!(directory.len(&self.name), Ok(None)) {
            return None;
        }

        let part = self.written..self.len.min(self.written + ZERO_STEP_BYTES);
        self.written = part.end;
        let stepped = if part.is_empty() {
            directory.rename(&temporary, &self.name).map(|()| None)
        } else {
            file::write_zeros(directory, &temporary, part, BLOCK_BYTES)
                .and_then(|()| directory.sync(&temporary))
                .map(|()| Some(self))
        };
        stepped.unwrap_or_else(|_| {
            let _ = directory.remove(&temporary);
            None
        })
    }

    /// Abandons the work, and removes the incomplete file.
    pub(crate) fn cancel(self, directory: &mut dyn Directory) {
        if self.written > 0 {
            let _ = directory.remove(&file::temporary(&self.name));
        }
    }
}

/// Whether an open file has no name left, not even a hard link in another directory.
#[cfg(unix)]
pub(crate) fn is_unlinked(file: &File) -> Result<bool> {
    Ok(std::os::unix::fs::MetadataExt::nlink(&file.metadata()?) == 0)
}

/// Always `false`: the number of links is known only on Unix.
#[cfg(not(unix))]
pub(crate) fn is_unlinked(file: &File) -> Result<bool> {
    file.metadata().map(|_| false)
}

/// Frees the end of a removed file, and returns whether the file needs another step.
fn shorten(file: &File) -> Result<bool> {
    // A file that still has a hard link, such as one in a backup, must stay whole.
    if !is_unlinked(file)? {
        return Ok(false);
    }
    match file.try_lock() {
        Ok(()) => {}
        // A reader from `Folder::open_file` is not done yet.
        Err(TryLockError::WouldBlock) => return Ok(true),
        Err(TryLockError::Error(error)) => return Err(error),
    }

    let left = file.metadata()?.len().saturating_sub(FREE_STEP_BYTES);
    file.set_len(left)?;
    // Without this, the file system would gather the steps and commit them together.
    file.sync_data()?;
    Ok(left > 0)
}

/// The removed files, which are shortened in turn. Dropping one frees all of its space at once.
#[derive(Default)]
struct Removed {
    files: VecDeque<File>,
    /// Whether the directory was synced after the last of these files was removed.
    are_durable: bool,
}

impl Removed {
    /// Queues a file. If that would exceed the limits, the file is dropped, and so freed at once.
    fn push(&mut self, file: File) {
        let len = |file: &File| file.metadata().map_or(0, |metadata| metadata.len());
        let lens: Vec<u64> = self.files.iter().chain([&file]).map(len).collect();
        let longest = lens.iter().copied().max().unwrap_or(0);
        if lens.len() <= REMOVED_MAX && lens.iter().sum::<u64>() <= 2 * longest + BACKLOG_BYTES {
            self.files.push_back(file);
            self.are_durable = false;
        }
    }

    /// Shortens the next file by one step.
    fn step(&mut self, directory: &mut dyn Directory) {
        // Sync the removal first, or a power cut could bring back the name of a shortened file.
        self.are_durable = self.are_durable || directory.sync_names().is_ok();
        let next = self.files.pop_front();
        // If the removal is not durable, the file is closed without being shortened.
        let unfinished = next.filter(|file| self.are_durable && shorten(file).unwrap_or(false));
        self.files.extend(unfinished);
    }
}

/// A request to the background thread.
pub(crate) enum Job {
    /// Writes a file of zeros.
    Zero(Zeroing),
    /// Frees the space of a file that was removed, but is still open.
    Free(File),
    /// Ends all earlier jobs, and then drops this sender, which wakes the caller.
    End(SyncSender<()>),
}

/// The channel to the thread, and the thread if the system could start it.
type Worker = (SyncSender<Job>, Option<JoinHandle<()>>);

/// The owner's end of the background thread, which is spawned on first use.
#[derive(Debug, Default)]
pub(crate) struct Background(AssertUnwindSafe<OnceLock<Worker>>);

impl Background {
    /// Queues a job without waiting. The job is dropped if there is no thread, or the queue is
    /// full. The first call spawns the thread, and gives it the directory that `folder` returns.
    pub(crate) fn submit(&self, job: Job, folder: impl FnOnce() -> Folder) {
        let (jobs, _) = self.0.get_or_init(|| {
            let (jobs, queue) = sync_channel(REMOVED_MAX);
            let folder = folder();
            let builder = thread::Builder::new().name("node-io-files".into());
            (jobs, builder.spawn(move || work(folder, &queue)).ok())
        });
        let _ = jobs.try_send(job);
    }

    /// Cancels the zeroing, and frees all removed files that have no reader.
    pub(crate) fn end_jobs(&self) {
        if let Some((jobs, _)) = self.0.get() {
            let (sender, ended) = sync_channel(0);
            drop(jobs.send(Job::End(sender)));
            // Nothing is ever sent: this returns when the thread drops the sender.
            let _ = ended.recv();
        }
    }

    /// Ends the jobs and the thread.
    pub(crate) fn stop(&mut self) {
        self.end_jobs();
        if let Some((jobs, Some(thread))) = self.0.take() {
            drop(jobs);
            let _ = thread.join();
        }
    }
}

/// The thread's loop. New jobs come first, and steps are taken while the queue is empty.
fn work(mut folder: Folder, queue: &Receiver<Job>) {
    let mut zeroing: Option<Zeroing> = None;
    let mut removed = Removed::default();
    let mut free_at = Instant::now();
    loop {
        // The journal will soon need the zeroed file, so only the freeing is paced.
        let pause = match (&zeroing, removed.files.is_empty()) {
            (Some(_), _) => Duration::ZERO,
            (None, false) => free_at.saturating_duration_since(Instant::now()),
            (None, true) => Duration::MAX,
        };
        match queue.recv_timeout(pause) {
            // One file is zeroed at a time, and a request that arrives meanwhile is ignored.
            Ok(Job::Zero(new)) => zeroing = zeroing.or(Some(new)),
            Ok(Job::Free(file)) => removed.push(file),
            Ok(Job::End(_ended)) => {
                if let Some(zeroing) = zeroing.take() {
                    zeroing.cancel(&mut folder);
                }
                removed.files.clear();
            }
            Err(RecvTimeoutError::Timeout) => {
                zeroing = zeroing.and_then(|zeroing| zeroing.step(&mut folder));
                if Instant::now() >= free_at && !removed.files.is_empty() {
                    removed.step(&mut folder);
                    free_at = Instant::now() + FREE_PAUSE;
                }
            }
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    /// A file without a name, and without blocks.
    fn sparse(len: u64) -> File {
        let file = tempfile::tempfile().unwrap();
        file.set_len(len).unwrap();
        file
    }

    #[test]
    fn a_file_is_shortened_only_after_its_removal_is_durable() {
        let root = tempfile::tempdir().unwrap();
        let mut removed = Removed::default();
        // The names of a missing directory cannot be synced.
        for (path, left) in [(".", 0), ("missing", 5)] {
            let file = sparse(5);
            removed.push(file.try_clone().unwrap());
            removed.step(&mut Folder::unlocked(root.path().join(path)));
            assert_eq!(file.metadata().unwrap().len(), left);
            assert!(removed.files.is_empty());
        }
    }

    #[test]
    fn the_backlog_of_removed_files_is_limited() {
        let mut removed = Removed::default();
        (0..5).for_each(|_| removed.push(sparse(2 * BACKLOG_BYTES)));
        assert_eq!(removed.files.len(), 2);
        removed.push(sparse(FREE_STEP_BYTES));
        assert_eq!(removed.files.len(), 3, "a segment still has room");
    }
}
