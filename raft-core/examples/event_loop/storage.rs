//! A node's records and its snapshot, in a journal of `node-io`.
//!
//! The journal checksums and syncs each batch, drops a torn last batch, and refuses to open after
//! any other damage. A write-ahead log of your own must do the same.

use node_io::journal::{Batch, Options};
use node_io::{Directory, Error, Journal};
use raft_core::{RECORD_HEADER_BYTES_MAX, Ticket, Write};

/// The journal's stream of Raft's records.
const RECORDS: u32 = 0;
/// The journal's stream of snapshots.
const SNAPSHOTS: u32 = 1;

pub(crate) struct Storage<D: Directory> {
    journal: Journal<D>,
}

/// The contents of the storage at a start.
#[derive(Default)]
pub(crate) struct Contents {
    pub(crate) snapshot: Vec<u8>,
    pub(crate) records: Vec<Vec<u8>>,
}

impl<D: Directory> Storage<D> {
    pub(crate) fn open(directory: D) -> Result<(Self, Contents), Error> {
        let mut options = Options::new();
        // This node stops when its disk is full, so it has no use for reserved space.
        options.reserve_bytes = 0;

        let mut contents = Contents::default();
        let (journal, _) = Journal::open(directory, options, |_, record| {
            if record.stream == SNAPSHOTS {
                contents.snapshot = record.bytes.to_vec();
            } else {
                contents.records.push(record.bytes.to_vec());
            }
        })?;
        Ok((Self { journal }, contents))
    }

    /// Makes a write durable. `snapshot` is the data of `Raft::snapshot`.
    pub(crate) fn store(&mut self, write: Write<'_>, snapshot: &[u8]) -> Result<Ticket, Error> {
        let mut batch = Batch::new();
        batch.push(RECORDS, &write.record(&mut [0; RECORD_HEADER_BYTES_MAX]));
        if write.begins_anew() {
            // This record replaces all earlier ones, and needs the snapshot before its entries.
            // A batch is atomic, so a crash leaves either the old snapshot and log or the new ones.
            batch.push(SNAPSHOTS, &[snapshot]);
            self.journal.replace(&mut batch)?;
        } else {
            self.journal.append(&mut batch)?;
        }
        Ok(write.into_ticket())
    }
}
