//! The job that writes a host's journal: the records of all replicas in one batch, with one sync.
//!
//! Each replica has a [stream](crate::server::storage::stream), and drops the front of it when it
//! has a snapshot. The journal can drop only its own front, which the oldest record of any stream
//! pins. So when more than half of the journal is garbage, each write also copies the oldest records
//! that are still needed to the end. That needs no replica, so it works for one that is idle, stuck
//! or stopped. The journal stays within about twice the needed bytes, plus [`Journal::slack_bytes`].
//!
//! A drop in a stream is not stored by itself. A start may thus find records that were dropped, and
//! takes the longest end of a stream that has no gap.

mod scan;

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex};

use node_io::Error;
use node_io::journal::{BLOCK_BYTES, Batch, Position};

use crate::server::prelude::*;
use crate::server::storage::Storage;
use crate::server::storage::log::Log;
use crate::server::storage::stream::{Location, OVERHEAD_BYTES, Place, Stream, Table, split};

/// A write examines at least this much of the oldest batches, and twice its own size.
const CLEANED_BYTES_MIN: u64 = 256 << 10;
/// A batch takes no more records once it is this long. It has a limit, and is always read whole.
const FULL_BATCH_BYTES: usize = 8 << 20;

/// A batch that has records which are still needed.
struct Pin {
    records: u32,
    /// About how many bytes were written before it, and how many it takes.
    offset: u64,
    bytes: u64,
}

/// One write.
#[derive(Default)]
pub(crate) struct Commit {
    /// The journal jobs of replicas, each with its stream.
    pub(super) logs: Vec<(u32, Box<Log>)>,
    /// The host's own records: the stream, the contents, and whether they replace all before.
    pub(super) records: Vec<(u32, Vec<u8>, bool)>,
    /// Streams that are never used again.
    pub(super) closed: Vec<u32>,
}

impl Commit {
    pub(super) const fn is_empty(&self) -> bool {
        self.logs.is_empty() && self.records.is_empty() && self.closed.is_empty()
    }
}

/// What the journal holds, and what has been written since the start.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) bytes: u64,
    pub(super) needed_bytes: u64,
    pub(super) writes: u64,
    pub(super) written_bytes: u64,
    pub(super) copied_bytes: u64,
}

/// A record in the batch that is being built.
struct Pushed {
    stream: u32,
    number: u64,
    bytes: u64,
    replaces: bool,
}

pub(crate) struct Journal {
    journal: node_io::Journal<Storage>,
    reader: Arc<Mutex<node_io::Journal<Storage>>>,
    streams: BTreeMap<u32, Stream>,
    pins: BTreeMap<Position, Pin>,
    /// The offsets at which the journal begins and ends.
    span: (u64, u64),
    /// Garbage up to this size is left alone. It is also the step in which the journal is dropped.
    slack_bytes: u64,
    batch: Batch,
    pushed: Vec<Pushed>,
    pub(super) commit: Commit,
    pub(super) usage: Usage,
}

const fn stored_bytes(records_bytes: u64) -> u64 {
    (records_bytes + 64).next_multiple_of(BLOCK_BYTES)
}

impl Journal {
    /// A stream, which is created if it is new.
    pub(super) fn stream(&mut self, id: u32) -> Stream {
        let new = || Stream::new(id, Table::default(), &self.reader);
        self.streams.entry(id).or_insert_with(new).clone()
    }

    pub(super) fn stream_ids(&self) -> impl Iterator<Item = u32> {
        self.streams.keys().copied()
    }

    fn oldest_offset(&self) -> u64 {
        let oldest = self.pins.first_key_value();
        oldest.map_or(self.span.1, |(_, pin)| pin.offset)
    }

    fn is_mostly_garbage(&self) -> bool {
        self.span.1 - self.oldest_offset() > 2 * self.usage.needed_bytes + self.slack_bytes
    }

    /// Whether a run without records would shrink the journal.
    pub(super) fn has_chores(&self) -> bool {
        self.is_mostly_garbage() || self.droppable().is_some()
    }

    /// Where the journal may begin, if that is worth the sync of its manifest.
    fn droppable(&self) -> Option<(Position, u64)> {
        let (position, pin) = self.pins.first_key_value()?;
        (pin.offset - self.span.0 >= self.slack_bytes).then_some((*position, pin.offset))
    }

    pub(super) fn run(&mut self) -> Result<(), Error> {
        let mut commit = mem::take(&mut self.commit);
        let written = self.write(&mut commit);
        self.usage.bytes = self.journal.bytes();
        self.commit = commit;
        written
    }

    pub(super) fn close(&mut self) -> Result<(), Error> {
        self.journal.close()
    }

    fn write(&mut self, commit: &mut Commit) -> Result<(), Error> {
        let mut was_full = false;
        for (id, log) in &mut commit.logs {
            if self.batch.len() >= FULL_BATCH_BYTES {
                was_full |= self.append()?;
            }
            self.take(*id, log);
        }
        for (id, contents, replaces) in commit.records.drain(..) {
            self.push(id, &contents, replaces);
        }
        for id in commit.closed.drain(..) {
            self.drop_before(id, u64::MAX);
            self.streams.remove(&id);
        }
        was_full |= self.append()?;
        (commit.logs.iter_mut()).for_each(|(_, log)| log.was_full = was_full);
        Ok(())
    }

    /// Shrinks the journal, and writes the batch. Says whether that has needed the reserve.
    fn append(&mut self) -> Result<bool, Error> {
        if let Some((position, offset)) = self.droppable() {
            self.journal.drop_before(position)?;
            self.span.0 = offset;
        }
        if self.is_mostly_garbage() {
            self.copy_oldest()?;
        }
        if self.pushed.is_empty() {
            return Ok(false);
        }
        let bytes = stored_bytes(self.batch.len() as u64);
        let mut written = self.journal.append(&mut self.batch);
        let was_full = written.as_ref().is_err_and(Error::is_full);
        if was_full {
            self.journal.release_space();
            written = self.journal.append(&mut self.batch);
        }
        self.note_written(written?, bytes);
        Ok(was_full)
    }

    /// Does for a replica's job what it would do with a journal of its own.
    fn take(&mut self, id: u32, log: &mut Log) {
        let chores = mem::take(&mut log.chores);
        if let Some(Place::Number(number)) = chores.drop_before {
            self.drop_before(id, number);
        }
        if chores.release_space {
            self.journal.release_space();
        }
        if let (Some(append), Some(record)) = (&mut log.append, log.batch.records().next()) {
            let number = self.push(id, record.bytes, append.summary.replaces().is_some());
            append.position = Some(Place::Number(number));
            append.bytes = record.bytes.len() as u64 + OVERHEAD_BYTES;
        }
        log.batch.clear();
    }

    /// Adds a new record to the batch, and returns its number.
    fn push(&mut self, id: u32, contents: &[u8], replaces: bool) -> u64 {
        let numbers = self.stream(id).numbers();
        // Only the host's own stream has several records in a batch, and those come last.
        let before = self.pushed.last().filter(|it| it.stream == id);
        let number = before.map_or(numbers.end, |it| it.number + 1);
        let first = if replaces { number } else { numbers.start };
        let parts = [&number.to_le_bytes(), &first.to_le_bytes(), contents];
        self.batch.push(id, &parts);
        self.pushed.push(Pushed {
            stream: id,
            number,
            bytes: contents.len() as u64 + OVERHEAD_BYTES,
            replaces,
        });
        number
    }

    /// Adds the needed records of the oldest batches to the batch.
    fn copy_oldest(&mut self) -> Result<(), Error> {
        let mut left = CLEANED_BYTES_MIN.max(2 * self.batch.len() as u64);
        for (position, pin) in &self.pins {
            for record in self.journal.read(*position)?.records() {
                let stream = self.streams.get(&record.stream);
                let (Some(stream), Some((number, ..))) = (stream, split(record.bytes)) else {
                    continue;
                };
                let location = stream.table().location(number).copied();
                if let Some(Location { bytes, .. }) = location.filter(|it| it.position == *position)
                {
                    self.batch.push(record.stream, &[record.bytes]);
                    self.usage.copied_bytes += bytes;
                    self.pushed.push(Pushed {
                        stream: record.stream,
                        number,
                        bytes,
                        replaces: false,
                    });
                }
            }
            left = left.saturating_sub(pin.bytes);
            if left == 0 {
                break;
            }
        }
        Ok(())
    }

    /// Points the streams at a batch, once that is durable.
    fn note_written(&mut self, position: Position, bytes: u64) {
        let (offset, records) = (self.span.1, 1);
        let pin = Pin {
            records,
            offset,
            bytes,
        };
        // It is pinned once more during the loop, in which a record may replace an earlier one.
        self.pins.insert(position, pin);
        self.span.1 += bytes;
        self.usage.writes += 1;
        self.usage.written_bytes += bytes;
        let mut all = mem::take(&mut self.pushed);
        for pushed in all.drain(..) {
            let Some(stream) = self.streams.get(&pushed.stream) else {
                continue;
            };
            let (mut table, bytes) = (stream.table(), pushed.bytes);
            let location = Location { position, bytes };
            let old = (table.location(pushed.number)).map(|old| mem::replace(old, location));
            if old.is_none() {
                if pushed.number != table.end() {
                    // It is a copy, and a record before it in the batch has replaced it.
                    continue;
                }
                table.locations.push_back(location);
            }
            drop(table);
            self.usage.needed_bytes += bytes;
            (self.pins.entry(position)).and_modify(|pin| pin.records += 1);
            old.into_iter().for_each(|old| self.release(old));
            if pushed.replaces {
                self.drop_before(pushed.stream, pushed.number);
            }
        }
        self.pushed = all;
        self.release(Location { position, bytes: 0 });
    }

    fn drop_before(&mut self, id: u32, number: u64) {
        let Some(stream) = self.streams.get(&id).cloned() else {
            return;
        };
        let mut table = stream.table();
        while table.first < number
            && let Some(location) = table.locations.pop_front()
        {
            table.first += 1;
            self.release(location);
        }
        table.cached.clear();
        let len = table.locations.len();
        table.locations.shrink_to(2 * len);
    }

    fn release(&mut self, location: Location) {
        self.usage.needed_bytes -= location.bytes;
        if let Some(pin) = self.pins.get_mut(&location.position) {
            pin.records -= 1;
            if pin.records == 0 {
                self.pins.remove(&location.position);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use node_io::testing::{Fault, SimulatedDirectory};

    use super::*;

    fn open(directory: &SimulatedDirectory, log_bytes_max: u64) -> Journal {
        Journal::open(Storage::new(directory.clone()), log_bytes_max).unwrap()
    }

    #[test]
    fn a_batch_was_read_again_for_each_of_its_records() {
        let directory = SimulatedDirectory::new();
        let mut journal = open(&directory, 1 << 20);
        journal.commit.records = (0..9).map(|it| (1, vec![it], false)).collect();
        journal.run().unwrap();
        assert_eq!(journal.stream(1).read(3).unwrap(), [3]);
        directory.inject(0, Fault::PowerCut);
        assert!(journal.close().is_err());
        assert!(journal.stream(1).read(2).is_err());
        assert_eq!(journal.stream(1).read(8).unwrap(), [8]);
    }

    #[test]
    fn a_start_kept_a_journal_of_any_length_in_memory() {
        let directory = SimulatedDirectory::new();
        let mut journal = open(&directory, 1000);
        for byte in 0..20 {
            journal.commit.records.push((1, vec![byte; 1000], false));
            journal.run().unwrap();
        }
        let stream = open(&directory, 1000).stream(1);
        assert!((1..=3).contains(&stream.table().cached.len()));
        (0..20).for_each(|it| assert_eq!(stream.read(it.into()).unwrap(), [it; 1000]));
    }
}
