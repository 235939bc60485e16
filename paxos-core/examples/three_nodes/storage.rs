//! A node's identity, snapshot and records, in a journal of `node-io`.
//!
//! The journal checksums and syncs each batch, drops a torn last batch, and refuses to open after
//! any other damage. A write-ahead log of your own must do the same.
//!
//! With one journal, no crash or lost file leaves an identity without its promises. The cost is
//! that each checkpoint writes the snapshot twice.

use node_io::journal::{Batch, Options};
use node_io::{Directory, Journal};

use super::interface::Storage;
use super::state::{Identity, Result, encode};

/// The journal's streams.
const IDENTITY: u32 = 0;
const SNAPSHOT: u32 = 1;
const RECORDS: u32 = 2;

pub(crate) struct Files<D: Directory> {
    journal: Journal<D>,
    /// Only an empty directory has none.
    pub(crate) identity: Option<Identity>,
    snapshot: Vec<u8>,
    records: Vec<Vec<u8>>,
}

impl<D: Directory> Files<D> {
    pub(crate) fn open(directory: D) -> Result<Self> {
        let mut options = Options::new();
        // This node stops when its disk is full, so it has no use for reserved space.
        options.reserve_bytes = 0;

        let (mut identity, mut snapshot, mut records) = (None, Vec::new(), Vec::new());
        let (journal, _) = Journal::open(directory, options, |_, record| match record.stream {
            IDENTITY => identity = Some(postcard::from_bytes(record.bytes)),
            SNAPSHOT => snapshot = record.bytes.to_vec(),
            _ => records.push(record.bytes.to_vec()),
        })?;
        Ok(Self {
            journal,
            identity: identity.transpose()?.flatten(),
            snapshot,
            records,
        })
    }

    /// Makes an empty directory that of a new node.
    pub(crate) fn create(&mut self, identity: Identity, snapshot: &[u8]) -> Result {
        self.identity = Some(identity);
        self.replace_snapshot(snapshot)
    }

    /// Replaces the contents of the journal, atomically.
    fn rewrite(&mut self) -> Result {
        let mut batch = Batch::new();
        batch.push(IDENTITY, &[&encode(&self.identity)?]);
        batch.push(SNAPSHOT, &[&self.snapshot]);
        for record in &self.records {
            batch.push(RECORDS, &[record]);
        }
        self.journal.replace(&mut batch)?;
        Ok(())
    }
}

impl<D: Directory> Storage for Files<D> {
    fn snapshot(&self) -> Result<Vec<u8>> {
        Ok(self.snapshot.clone())
    }

    fn replace_snapshot(&mut self, snapshot: &[u8]) -> Result {
        self.snapshot = snapshot.to_vec();
        self.rewrite()
    }

    fn records(&self) -> Result<Vec<Vec<u8>>> {
        Ok(self.records.clone())
    }

    fn append_record(&mut self, record: &[u8]) -> Result {
        let mut batch = Batch::new();
        batch.push(RECORDS, &[record]);
        self.journal.append(&mut batch)?;
        self.records.push(record.to_vec());
        Ok(())
    }

    fn replace_records(&mut self, record: &[u8]) -> Result {
        self.records = vec![record.to_vec()];
        self.rewrite()
    }
}
