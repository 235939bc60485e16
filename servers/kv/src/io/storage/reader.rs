//! Reads entries that are no longer in memory from the journal: to rebuild the map at startup, and
//! to send them to a member that is catching up.
//!
//! The *journal* is the write-ahead log, and the *map* the replicated key-value state. The
//! journal's [index](super::index) supplies a `Plan`: a list of *spans*, each a range of entries in
//! one batch of records. The reader fetches those batches, and picks out the entries.

use core::ops::ControlFlow;

use anyhow::{Context, ensure};
use node_io::Directory;
use node_io::journal::{Batch, Position};

use super::disk::Disk;
use super::index::{Format, Index, Plan};
use super::watched::Watched;
use crate::state::operation::Operation;
use crate::state::store::{FETCHED_MAX, Store};

const MISSING: &str = "the journal lacks an entry of the log";

/// Encoded entries that were read from the journal for a member that is catching up.
#[derive(Debug, Default)]
pub struct StoredEntries {
    /// The entry before `entries`. It is empty if the plan did not include that entry.
    pub previous: Vec<u8>,
    /// One or more consecutive entries.
    pub entries: Vec<u8>,
}

/// A second handle to the journal, which reads without taking the writer's lock.
#[derive(Debug)]
pub(super) struct Reader<D = Disk> {
    journal: node_io::Journal<Watched<D>>,
    format: &'static dyn Format,
    /// The batch in which the last read stopped early. The next read is likely to continue there.
    batch: Option<(Position, Batch)>,
}

impl<D: Directory> Reader<D> {
    pub(super) fn new(journal: node_io::Journal<Watched<D>>, format: &'static dyn Format) -> Self {
        Self {
            journal,
            format,
            batch: None,
        }
    }

    /// Calls `each` with the first index and the entries of each span of the plan, until it breaks.
    fn read(
        &mut self,
        plan: &Plan,
        mut each: impl FnMut(u64, &[&[u8]]) -> anyhow::Result<ControlFlow<()>>,
    ) -> anyhow::Result<()> {
        ensure!(!plan.0.is_empty(), MISSING);
        for span in &plan.0 {
            let batch = match self.batch.take() {
                Some((position, batch)) if position == span.position => batch,
                Some(_) | None => self.journal.read(span.position)?,
            };

            // The batch may hold entries outside the span, and a later record replaces an earlier
            // one's entries. Only a migration puts several records into a batch.
            let span_len = usize::try_from(span.last - span.first + 1)?;
            let mut entries = vec![&[][..]; span_len];
            for record in batch.records() {
                self.format.entries(record.bytes, &mut |index, entry| {
                    let offset = index.checked_sub(span.first);
                    if let Some(slot) =
                        offset.and_then(|offset| entries.get_mut(usize::try_from(offset).ok()?))
                    {
                        *slot = entry;
                    }
                });
            }
            // An entry that is still empty was not in the batch.
            ensure!(entries.iter().all(|entry| !entry.is_empty()), MISSING);

            if each(span.first, &entries)?.is_break() {
                self.batch = Some((span.position, batch));
                break;
            }
        }
        Ok(())
    }

    /// Reads the entries after index `after`: as many as fit into `bytes_max`, but at least one.
    pub(super) fn read_entries(
        &mut self,
        plan: &Plan,
        after: u64,
        bytes_max: usize,
    ) -> anyhow::Result<StoredEntries> {
        let mut stored = StoredEntries::default();
        self.read(plan, |first, entries| {
            for (index, entry) in (first..).zip(entries) {
                if index == after {
                    stored.previous = entry.to_vec();
                } else if stored.entries.is_empty()
                    || stored.entries.len() + entry.len() <= bytes_max
                {
                    stored.entries.extend_from_slice(entry);
                } else {
                    return Ok(ControlFlow::Break(()));
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
        ensure!(!stored.entries.is_empty(), MISSING);
        Ok(stored)
    }

    /// Applies the entries after `applied` to the map, up to the newest cut (compaction). Later
    /// entries are in the protocol's in-memory window.
    pub(super) fn replay(
        &mut self,
        index: &Index,
        mut applied: u64,
        store: &mut Store,
    ) -> anyhow::Result<()> {
        // A plan has a bounded length, so a long log takes several.
        while applied < index.last_cut() {
            let plan = index.plan(applied + 1, index.last_cut());
            let read = self.read(&plan, |_, entries| {
                let mut operations = Vec::new();
                for entry in entries {
                    index
                        .format
                        .operations(entry, &mut |operation| operations.push(operation));
                }

                // Prefetch the keys of each batch, so that their cache misses overlap.
                for batch in operations.chunks(FETCHED_MAX) {
                    store.fetch(batch.iter().copied());
                    for operation in batch {
                        store.replay(&Operation::decode(operation)?);
                    }
                }
                applied += entries.len() as u64;
                Ok(ControlFlow::Continue(()))
            });
            read.with_context(|| format!("cannot apply the log after entry {applied}"))?;
        }
        Ok(())
    }
}
