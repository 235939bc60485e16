//! Notices that the data directory of a running node was deleted, moved or replaced.
//!
//! Writes to open files still succeed then, but no restart would find them. The node should keep
//! running, because it may have the last copy of its data, and must not count as sound.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::Duration;

use tracing::subscriber::NoSubscriber;

use crate::Folder;

const INTERVAL: Duration = Duration::from_millis(500);

/// Checks twice a second that the path of a locked [`Folder`] still leads to its lock file, and
/// logs an error if not. It has a thread of its own, because a file system can hang. That thread
/// holds no lock, and ends when this value is dropped.
#[derive(Debug)]
pub struct DirectoryWatch {
    /// Relaxed ordering is enough, because no other data depends on it.
    is_deleted: Arc<AtomicBool>,
    /// Nothing is ever sent. Dropping the sender ends the thread.
    _running: Sender<()>,
}

impl DirectoryWatch {
    /// Starts to watch a folder from [`Folder::open`].
    ///
    /// # Errors
    ///
    /// The folder has no lock file, or no thread can be started.
    pub fn start(folder: &Folder) -> io::Result<Self> {
        let directory = folder.path().to_owned();
        let lock = directory.join("lock");
        // The folder keeps this file open, so no other file can get its id.
        let original = file_id(&lock)?;
        let is_deleted = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&is_deleted);
        let (running, ended) = channel();
        let dispatch = tracing::dispatcher::get_default(Clone::clone);

        let watch = move || {
            let has_subscriber = !dispatch.is::<NoSubscriber>();
            let _guard = has_subscriber.then(|| tracing::dispatcher::set_default(&dispatch));
            while ended.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let is_deleted = match file_id(&lock).map_err(|error| error.kind()) {
                    Ok(found) => found != original,
                    Err(ErrorKind::NotFound | ErrorKind::NotADirectory) => true,
                    // Any other error says nothing about the directory.
                    Err(_) => continue,
                };
                if !flag.swap(is_deleted, Ordering::Relaxed) && is_deleted {
                    crate::log!(
                        error,
                        "the data directory {directory:?} or its file `lock` was deleted or \
                         moved, so a restart may not find this node's data; move it back, or take \
                         a backup and then replace this node"
                    );
                }
            }
        };
        thread::Builder::new()
            .name("node-io-watch".into())
            .spawn(watch)?;
        Ok(DirectoryWatch {
            is_deleted,
            _running: running,
        })
    }

    /// Whether the directory was gone at the latest check. This does not block.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Relaxed)
    }
}

/// The device and the inode of a file.
#[cfg(unix)]
fn file_id(path: &Path) -> io::Result<Option<(u64, u64)>> {
    use std::os::unix::fs::MetadataExt as _;
    fs::metadata(path).map(|file| Some((file.dev(), file.ino())))
}

/// Other systems show only whether the file exists.
#[cfg(not(unix))]
fn file_id(path: &Path) -> io::Result<Option<(u64, u64)>> {
    fs::metadata(path).map(|_| None)
}
