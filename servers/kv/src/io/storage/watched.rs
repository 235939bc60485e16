//! Wraps the journal's directory to record the duration and failure of its syncs.
//!
//! The journal of `node-io` does all its I/O through a `Directory`, so wrapping one shows each
//! `fsync`. The durations feed the metric `kv_sync_seconds`. `journal` checks for a failed sync
//! before it retries a write that found the disk full.

use std::io::Result;

use node_io::Directory;
use prometheus::Histogram;

use crate::base::watch::Instant;

/// A directory whose file syncs are observed. All other calls pass through.
#[derive(Clone, Debug)]
pub(super) struct Watched<D> {
    directory: D,
    /// Receives the duration of each sync, if set.
    pub(super) sync_time: Option<Histogram>,
    /// The last sync of a file has failed, so reads may return cached data that will never reach
    /// the disk.
    pub(super) has_sync_failed: bool,
}

impl<D> Watched<D> {
    pub(super) fn new(directory: D) -> Self {
        Self {
            directory,
            sync_time: None,
            has_sync_failed: false,
        }
    }
}

impl<D: Directory> Directory for Watched<D> {
    fn sync(&mut self, name: &str) -> Result<()> {
        let start = Instant::now();
        let synced = self.directory.sync(name);
        if let Some(sync_time) = &self.sync_time {
            sync_time.observe(start.elapsed().as_secs_f64());
        }
        self.has_sync_failed = synced.is_err();
        synced
    }

    fn names(&mut self) -> Result<Vec<String>> {
        self.directory.names()
    }

    fn len(&mut self, name: &str) -> Result<Option<u64>> {
        self.directory.len(name)
    }

    fn read(&mut self, name: &str, offset: u64, into: &mut [u8]) -> Result<()> {
        self.directory.read(name, offset, into)
    }

    fn write(&mut self, name: &str, offset: u64, bytes: &[u8]) -> Result<()> {
        self.directory.write(name, offset, bytes)
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<()> {
        self.directory.rename(from, to)
    }

    fn remove(&mut self, name: &str) -> Result<()> {
        self.directory.remove(name)
    }

    fn sync_names(&mut self) -> Result<()> {
        self.directory.sync_names()
    }

    fn remove_gradually(&mut self, name: &str) -> Result<()> {
        self.directory.remove_gradually(name)
    }

    fn zero_in_background(&mut self, name: &str, len: u64) {
        self.directory.zero_in_background(name, len);
    }

    fn end_background_work(&mut self) {
        self.directory.end_background_work();
    }
}
