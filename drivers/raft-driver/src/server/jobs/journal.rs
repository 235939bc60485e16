//! The job that writes the journal, the node's write-ahead log. Each run stores at most one record
//! of the protocol, and does the maintenance that is due.
//!
//! The replica's store fills the [`Log`] with [`Log::take`], and hands it to the runtime, which
//! calls [`Log::run`]. One record holds all that the protocol has had to persist since the last, so
//! commands share a sync.

use std::mem;

use node_io::journal::{BLOCK_BYTES, Batch, Options};
use node_io::{Error, Journal};
use raft_core::Ticket;

use crate::server::Consensus;
use crate::server::storage::Storage;
use crate::server::storage::index::Summary;
use crate::server::storage::stream::RecordAddress;

/// A journal can interleave several streams of records. A standalone node uses only this one, as
/// [`Files`](crate::Files) does.
const STREAM: u32 = 0;

/// The approximate size on disk of a record of this length: 64 bytes are allowed for headers, and
/// each write takes whole blocks.
pub(crate) const fn stored_bytes(len: usize) -> u64 {
    (len as u64 + 64).next_multiple_of(BLOCK_BYTES)
}

/// A record to write. Its bytes are in the job's batch.
pub(crate) struct Append {
    /// Returned to the protocol once the record is durable.
    pub(crate) ticket: Ticket,
    pub(crate) summary: Summary,
    /// The record's approximate size on disk.
    pub(crate) bytes: u64,
    /// Where the record was written, once it has been.
    pub(crate) position: Option<RecordAddress>,
}

/// Maintenance of the journal, which no entry waits for.
#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) struct Maintenance {
    /// Drop the records before this position.
    pub(crate) drop_before: Option<RecordAddress>,
    /// With `drop_before`: how many bytes of log are expected until the next snapshot.
    pub(crate) cycle_bytes: u64,
    /// Give up the journal's reserve and spare segments, because the disk is full.
    pub(crate) release_space: bool,
}

/// The worker of the journal job. It holds the job's input and its output.
#[derive(Default)]
pub(crate) struct Log {
    /// `None` on a host of many groups, which writes the records of all its replicas in one job.
    pub(crate) journal: Option<Journal<Storage>>,
    /// The buffer for the record's bytes.
    pub(crate) batch: Batch,
    pub(crate) append: Option<Append>,
    pub(crate) maintenance: Maintenance,
    /// Whether the last write found the disk full, and needed the space that the journal reserves.
    pub(crate) was_full: bool,
}

impl Log {
    pub(crate) fn new(journal: Option<Journal<Storage>>) -> Self {
        Log {
            journal,
            ..Self::default()
        }
    }

    /// Copies the protocol's next record into the batch, if there is one.
    pub(crate) fn take(&mut self, raft: &mut Consensus) {
        let mut summary = None;
        let ticket = raft.poll_record(&mut |parts, record| {
            self.batch.push(STREAM, parts);
            summary = Some(Summary::of(&record));
        });
        if let Some((ticket, summary)) = ticket.zip(summary) {
            self.append = Some(Append {
                ticket,
                summary,
                bytes: stored_bytes(self.batch.len()),
                position: None,
            });
        }
    }

    /// Whether the next run is expected to take too long for the event loop's thread.
    pub(crate) fn is_long(&self) -> bool {
        self.maintenance != Maintenance::default() || self.batch.len() > 256 << 10
    }

    /// Does the maintenance, and then durably writes the record, if there is one.
    pub(crate) fn run(&mut self) -> Result<(), Error> {
        let misuse = Error::Misuse("only the host writes a shared journal");
        let journal = self.journal.as_mut().ok_or(misuse)?;

        let maintenance = mem::take(&mut self.maintenance);
        if let Some(RecordAddress::Batch(position)) = maintenance.drop_before {
            // Keep dropped segment files for reuse. The log grows back to this length in any case,
            // and a new segment costs an extra write.
            let spare_bytes = maintenance
                .cycle_bytes
                .saturating_add(Options::new().spare_bytes);
            journal.set_spare_bytes(spare_bytes);
            journal.drop_before(position)?;
        }
        if maintenance.release_space {
            journal.release_space();
        }

        self.was_full = false;
        let Some(append) = &mut self.append else {
            return Ok(());
        };
        // A record with a real snapshot makes all earlier records obsolete.
        let write = match append.summary.replaces() {
            Some(_) => Journal::replace,
            None => Journal::append,
        };
        let mut written = write(journal, &mut self.batch);
        // On a full disk, give up the reserve and try once more.
        if written.as_ref().is_err_and(Error::is_full) {
            self.was_full = true;
            journal.release_space();
            written = write(journal, &mut self.batch);
        }
        append.position = Some(RecordAddress::Batch(written?));
        Ok(())
    }
}
