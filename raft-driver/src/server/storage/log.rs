//! The job that writes the journal.

use std::mem;

use node_io::journal::{BLOCK_BYTES, Batch, Options};
use node_io::{Error, Journal};
use raft_core::Ticket;

use super::Storage;
use super::index::Summary;
use super::stream::Place;
use crate::server::Machine;

/// The journal's stream for all records, as in [`Files`](crate::Files).
const STREAM: u32 = 0;

/// About what a record of this length takes on disk.
pub(crate) const fn stored_bytes(len: usize) -> u64 {
    (len as u64 + 64).next_multiple_of(BLOCK_BYTES)
}

pub(crate) struct Append {
    pub(crate) ticket: Ticket,
    pub(crate) summary: Summary,
    pub(crate) bytes: u64,
    /// Where it was written.
    pub(crate) position: Option<Place>,
}

/// Work that no entry waits for.
#[derive(Clone, Copy, PartialEq, Default)]
pub(crate) struct Chores {
    pub(crate) drop_before: Option<Place>,
    /// With `drop_before`: the log that is expected until the next snapshot.
    pub(crate) cycle_bytes: u64,
    pub(crate) release_space: bool,
}

pub(crate) struct Log {
    /// `None` on a host of many groups, which writes the records of all its replicas in one job.
    pub(crate) journal: Option<Journal<Storage>>,
    pub(crate) batch: Batch,
    pub(crate) append: Option<Append>,
    pub(crate) chores: Chores,
    /// The last write has needed the reserve.
    pub(crate) was_full: bool,
}

impl Log {
    pub(crate) fn new(journal: Option<Journal<Storage>>) -> Self {
        Log {
            journal,
            batch: Batch::new(),
            append: None,
            chores: Chores::default(),
            was_full: false,
        }
    }

    /// Copies the next record, if there is one.
    pub(crate) fn take(&mut self, raft: &mut Machine) {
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

    pub(crate) fn is_long(&self) -> bool {
        self.chores != Chores::default() || self.batch.len() > 256 << 10
    }

    pub(crate) fn run(&mut self) -> Result<(), Error> {
        let shared = Error::Misuse("only the host writes a shared journal");
        let journal = self.journal.as_mut().ok_or(shared)?;
        let chores = mem::take(&mut self.chores);
        if let Some(Place::Batch(position)) = chores.drop_before {
            // The log grows back to this length in any case, and new segments are written twice.
            let spare_bytes = chores
                .cycle_bytes
                .saturating_add(Options::new().spare_bytes);
            journal.set_spare_bytes(spare_bytes);
            journal.drop_before(position)?;
        }
        if chores.release_space {
            journal.release_space();
        }
        self.was_full = false;
        let Some(append) = &mut self.append else {
            return Ok(());
        };
        let write = match append.summary.replaces() {
            Some(_) => Journal::replace,
            None => Journal::append,
        };
        let mut written = write(journal, &mut self.batch);
        if written.as_ref().is_err_and(Error::is_full) {
            self.was_full = true;
            journal.release_space();
            written = write(journal, &mut self.batch);
        }
        append.position = Some(Place::Batch(written?));
        Ok(())
    }
}
