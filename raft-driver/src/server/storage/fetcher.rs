//! The job that reads old entries and snapshots for members that lag.

use std::io::{self, ErrorKind};

use node_io::journal::Batch;
use node_io::snapshot::Reader;
use quorum::NodeId;
use raft_core::{ENTRY_HEADER_BYTES, Entries, EntryId, Fetch, Snapshot};

use super::index::Plan;
use super::stream::{Place, Records};
use crate::files::snapshots::file_of;
use crate::protocol::Engine;
use crate::server::prelude::*;

pub(crate) enum Task {
    Loan(Fetch, Plan),
    Chunks {
        to: NodeId,
        name: Snapshot,
        offset: u64,
        len: usize,
    },
}

impl Task {
    pub(crate) const fn to(&self) -> NodeId {
        match self {
            Task::Loan(fetch, _) => fetch.to(),
            Task::Chunks { to, .. } => *to,
        }
    }
}

pub(crate) struct Fetcher {
    journal: Records,
    engine: Engine,
    /// The batch that was read last, since one may serve many fetches.
    batch: Option<(Place, Batch)>,
    snapshot: Option<(Snapshot, Reader)>,
    pub(crate) task: Option<Task>,
    /// What was read.
    pub(crate) bytes: Vec<u8>,
    /// For a fetch of entries, the entry that they follow.
    pub(crate) result: io::Result<EntryId>,
}

fn missing() -> io::Error {
    io::Error::new(
        ErrorKind::InvalidData,
        "the journal lacks an entry of the log",
    )
}

impl Fetcher {
    pub(crate) fn new(journal: Records, engine: Engine) -> Self {
        Fetcher {
            journal,
            engine,
            batch: None,
            snapshot: None,
            task: None,
            bytes: Vec::new(),
            result: Ok(EntryId::ZERO),
        }
    }

    pub(crate) fn run(&mut self) {
        let task = self.task.take();
        self.result = match &task {
            Some(Task::Loan(_, plan)) => self.read_entries(plan),
            Some(Task::Chunks {
                name, offset, len, ..
            }) => self.read_snapshot(name, *offset, *len).map(|()| name.last),
            None => Ok(EntryId::ZERO),
        };
        self.task = task;
    }

    /// Frees the buffers, unless they hold a result.
    pub(crate) fn shrink(&mut self) {
        if self.task.is_none() {
            (self.batch, self.snapshot, self.bytes) = (None, None, Vec::new());
        }
    }

    /// Reads at least one entry, and says which one they follow.
    pub(crate) fn read_entries(&mut self, plan: &Plan) -> io::Result<EntryId> {
        let (mut prev, mut next) = (plan.prev, plan.after.next());
        self.bytes.clear();
        'spans: for span in &plan.spans {
            let batch = match &mut self.batch {
                Some((position, batch)) if *position == span.position => batch,
                other => {
                    &other
                        .insert((span.position, self.journal.read(span.position)?))
                        .1
                }
            };
            let record = batch.records().nth(span.record);
            let record = record
                .and_then(|it| (self.engine.decode)(it.bytes))
                .ok_or_else(missing)?;
            let [mut encoded, _] = record.entries;
            for entry in Entries::from_bytes(encoded).iter(record.after.next()) {
                let len = ENTRY_HEADER_BYTES + entry.payload.len();
                let bytes = encoded.split_off(..len).ok_or_else(missing)?;
                if entry.id.index > span.last.min(plan.last) {
                    break;
                } else if entry.id.index == plan.after {
                    prev = Some(entry.id);
                } else if entry.id.index == next {
                    if !self.bytes.is_empty() && self.bytes.len() + len > plan.bytes_max {
                        break 'spans;
                    }
                    self.bytes.extend_from_slice(bytes);
                    next = next.next();
                }
            }
        }
        prev.filter(|_| !self.bytes.is_empty()).ok_or_else(missing)
    }

    fn read_snapshot(&mut self, name: &Snapshot, offset: u64, len: usize) -> io::Result<()> {
        let directory = self.journal.directory();
        let mut reader = match self.snapshot.take() {
            Some((open, reader)) if open == *name => reader,
            Some(_) | None => Reader::open(directory, &file_of(name))?,
        };
        self.bytes.resize(len, 0);
        reader.read_at(directory, offset, &mut self.bytes)?;
        self.snapshot = Some((*name, reader));
        Ok(())
    }
}
