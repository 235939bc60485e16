//! The journal (write-ahead log) of a running node: each write of the engine is one batch, with one
//! sync.
//!
//! This wraps the journal of `node-io`. It adds the node's identity, and retries a write that finds
//! the disk full after releasing the *reserve*, a file that only sets space aside. The storage
//! thread of `Storage` makes the appends, and the journal keeps its records in files called
//! *segments*.

use node_io::journal::{BLOCK_BYTES, Batch, Options, Position};
use node_io::{Directory, Error, Identity, file};
use prometheus::Histogram;
use tracing::{error, info, warn};

use super::disk::Disk;
use super::index::Format;
use super::reader::Reader;
use super::watched::Watched;
use super::{history, layout};

/// The journal stream of all records. One is enough, because a node runs one group.
pub(super) const STREAM: u32 = 0;
/// A file that is written only to find out whether the disk has room.
const PROBE: &str = "probe.tmp";

/// A write that failed.
#[derive(Debug)]
pub struct Failure {
    /// A message with the cause and the remedy.
    pub text: String,
    /// Whether a retry cannot help, so that the process has to exit.
    pub is_final: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let text = match error {
            Error::Misuse(rule) => format!("{rule}; restart the node with a smaller --window"),
            _ => error.to_string(),
        };
        let is_final = !matches!(error, Error::Full { .. } | Error::Io { .. });
        Self { text, is_final }
    }
}

/// Whether an I/O error means that the disk is full.
pub(super) fn is_full(error: &std::io::Error) -> bool {
    // Convert the error, to use the same test as `node-io`.
    Error::io("")(error.kind().into()).is_full()
}

/// The journal and the identity of a node. Dropping it closes the journal cleanly.
#[derive(Debug)]
pub struct Journal<D: Directory = Disk> {
    journal: node_io::Journal<Watched<D>>,
    identity: Identity,
    /// The batch that is being written. Its buffer is reused.
    batch: Batch,
    /// A write into an existing segment found the disk full, so the journal has to recover before
    /// the next write.
    is_interrupted: bool,
    /// The reserve was released for a write, or could not be created again.
    is_on_reserve: bool,
}

impl<D: Directory> Journal<D> {
    pub(super) fn new(journal: node_io::Journal<Watched<D>>, identity: Identity) -> Self {
        Self {
            journal,
            identity,
            batch: Batch::new(),
            is_interrupted: false,
            is_on_reserve: false,
        }
    }

    /// Opens the journal, and passes each record to `each`. If `node-io` drops an incomplete tail,
    /// it logs that itself.
    pub(super) fn recover(&mut self, mut each: impl FnMut(Position, &[u8])) -> Result<(), Error> {
        let recovered = self
            .journal
            .recover(|position, record| each(position, record.bytes));
        recovered.map(drop)
    }

    /// Closes an open journal and recovers it, to pass its records to `each`.
    pub(super) fn reopen(&mut self, each: impl FnMut(Position, &[u8])) -> Result<(), Error> {
        self.journal.close()?;
        self.recover(each)
    }

    /// Checks the stored identity against the one that the records show.
    pub(super) fn confirm(&mut self, from_records: Identity) -> Result<(), Error> {
        if self.identity.cluster.is_none() && self.identity.node == from_records.node {
            // `begin_group` was interrupted, so the records decide which group the node is in.
            return self.store_identity(from_records);
        }
        if self.identity == from_records {
            Ok(())
        } else {
            Err(Error::damaged(
                "identity",
                0,
                "it belongs to another node or group than the other files",
            ))
        }
    }

    fn store_identity(&mut self, identity: Identity) -> Result<(), Error> {
        identity.store(self.journal.directory())?;
        self.identity = identity;
        Ok(())
    }

    /// The node and group that the journal belongs to.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Stores a record, which is durable when this returns. On a full disk it uses the reserve.
    ///
    /// # Errors
    /// The write failed, and the record may or may not be stored. Unless the failure is final,
    /// write it again.
    pub fn append(&mut self, record: &[u8]) -> Result<Position, Failure> {
        self.write(record, node_io::Journal::append)
    }

    /// Atomically replaces all earlier records with this one.
    ///
    /// # Errors
    /// As for [`append`](Self::append).
    pub fn replace(&mut self, record: &[u8]) -> Result<(), Failure> {
        self.write(record, node_io::Journal::replace).map(drop)
    }

    /// Drops the records before `position`. The record there must be a full one, which depends on
    /// no earlier record.
    ///
    /// An extra `cycle_bytes` of dropped segments are kept for reuse, because the log will grow
    /// back to that length, and a new segment is written twice: first with zeros, then with
    /// records.
    pub(super) fn drop_before(
        &mut self,
        position: Position,
        cycle_bytes: u64,
    ) -> Result<(), Error> {
        self.journal
            .set_spare_bytes(cycle_bytes + Options::new().spare_bytes);
        self.attempt(|journal, _| journal.drop_before(position))
    }

    /// Returns a second handle to the journal, for reading old entries.
    pub(super) fn reader(&self, format: &'static dyn Format) -> Reader<D>
    where
        D: Clone,
    {
        Reader::new(self.journal.clone(), format)
    }

    /// Makes the node a member of another group, with this as its only record. After a crash the
    /// directory holds the old member or the new one. `settings` may name the new group.
    ///
    /// # Errors
    /// The disk is full or failed.
    pub fn begin_group(
        &mut self,
        identity: Identity,
        settings: &[u8],
        record: &[u8],
    ) -> Result<(), Failure> {
        // Clear the stored group first. If a crash follows, `confirm` takes the group from the
        // records.
        self.store_identity(Identity {
            cluster: None,
            ..self.identity.clone()
        })?;
        // The settings are stored before the record. Otherwise a crash could leave the new record
        // with the old settings, and a node of the old group would believe that it is the only
        // member.
        file::store(self.journal.directory(), layout::SETTINGS, settings)?;
        self.replace(record)?;
        self.store_identity(identity)?;

        // Remove the old group's small files. The file `amnesia`, which bars a node that has lost
        // acknowledged entries from running, does not apply to the new group, and neither does the
        // history of peers.
        let removed = layout::remove_all(self.journal.directory(), |name| {
            name == layout::AMNESIA || history::is_own(name)
        });
        Ok(removed?)
    }

    /// Writes a record with `store`. If the disk is full, releases the reserve and tries once more.
    fn write<T>(
        &mut self,
        record: &[u8],
        store: impl Fn(&mut node_io::Journal<Watched<D>>, &mut Batch) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        self.batch.clear();
        self.batch.push(STREAM, &[record]);
        let mut stored = self.attempt(&store);
        if stored.as_ref().is_err_and(Error::is_full) {
            self.set_on_reserve(true);
            self.journal.release_space();
            stored = self.attempt(&store);
        }
        Ok(stored?)
    }

    /// Calls `store` once, after recovering the journal if an earlier write was interrupted.
    ///
    /// On a file system that copies on write, such as Btrfs or ZFS, even a write into a zeroed
    /// segment can find the disk full. `node-io` then takes no more writes until it has recovered.
    fn attempt<T>(
        &mut self,
        store: impl Fn(&mut node_io::Journal<Watched<D>>, &mut Batch) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let stored = self
            .resume()
            .and_then(|()| store(&mut self.journal, &mut self.batch));
        match stored {
            // Report a full disk as an error that can be retried. After a failed sync it stays
            // final, because recovery could read data that will never be stored.
            Err(Error::Failed(Some(source)))
                if is_full(&source) && !self.journal.directory().has_sync_failed =>
            {
                self.is_interrupted = true;
                Err(Error::io("the journal")(source))
            }
            stored => stored,
        }
    }

    /// Recovers the journal after an interrupted write, if the disk has room again.
    fn resume(&mut self) -> Result<(), Error> {
        if self.is_interrupted {
            // Recovery reads the whole journal, which is pointless while the disk is still full. So
            // first try to write one block.
            let directory = self.journal.directory();
            let probed = directory.write(PROBE, 0, &[0; BLOCK_BYTES as usize]);
            let _ = directory.remove(PROBE);
            probed.map_err(Error::io("the journal"))?;
            self.recover(|_, _| {})?;
            self.is_interrupted = false;
        }
        Ok(())
    }

    /// Frees the reserve and the spare segments for a snapshot.
    pub fn release_space(&mut self) {
        self.journal.release_space();
    }

    /// Creates the reserve again if it is missing and the disk has room.
    pub(super) fn restore_reserve(&mut self) {
        // If there is no room, free the spare segments and try again.
        let is_restored = self.journal.restore_reserve() || {
            self.journal.release_space();
            self.journal.restore_reserve()
        };
        self.set_on_reserve(!is_restored);
    }

    fn set_on_reserve(&mut self, is_on_reserve: bool) {
        match (self.is_on_reserve, is_on_reserve) {
            (false, true) => warn!("{}", super::ON_RESERVE),
            (true, false) => info!("the disk has room again"),
            (false, false) | (true, true) => {}
        }
        self.is_on_reserve = is_on_reserve;
    }

    /// Whether the disk is full except for the space of the released reserve.
    pub(super) fn is_on_reserve(&self) -> bool {
        self.is_on_reserve
    }

    /// Records the duration of every later sync in `sync_time`.
    pub fn measure(&mut self, sync_time: Histogram) {
        self.journal.directory().sync_time = Some(sync_time);
    }
}

impl<D: Directory> Drop for Journal<D> {
    fn drop(&mut self) {
        // Other errors mean that the journal was never opened, or had already failed.
        if let Err(error @ Error::Failed(Some(_))) = self.journal.close() {
            error!("cannot close the journal: {error}");
        }
    }
}
