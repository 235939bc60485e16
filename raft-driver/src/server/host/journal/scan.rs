//! Reads a host's journal once at its start, and sorts the records by stream and number.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use node_io::Error;
use node_io::journal::{Batch, Options, Position};

use super::{Journal, Pin, stored_bytes};
use crate::server::prelude::*;
use crate::server::storage::Storage;
use crate::server::storage::stream::{Location, OVERHEAD_BYTES, Stream, Table, split};

/// No stream has this many records. The bytes with which a node's record begins are more.
const NUMBER_MAX: u64 = 1 << 48;

/// A record's bytes, if there was room to keep them.
type Contents = Option<Box<[u8]>>;

/// The records of one stream so far. A later copy of a record takes the place of an earlier one.
#[derive(Default)]
struct Scanned {
    first: u64,
    records: BTreeMap<u64, (Location, Contents)>,
}

impl Scanned {
    /// Keeps the contents if there is `room` for them.
    fn push(&mut self, position: Position, record: (u64, u64, &[u8]), room: &mut u64) {
        let (number, first, contents) = record;
        if first > self.first {
            (self.first, self.records) = (first, self.records.split_off(&first));
        }
        if number >= self.first {
            let bytes = contents.len() as u64 + OVERHEAD_BYTES;
            *room = room.saturating_sub(bytes);
            let contents = (*room > 0).then(|| contents.into());
            (self.records).insert(number, (Location { position, bytes }, contents));
        }
    }

    /// The longest end without a gap. All before a gap was dropped.
    fn into_table(self) -> Table {
        let mut table = Table::default();
        for (number, (location, contents)) in self.records.into_iter().rev() {
            if !table.locations.is_empty() && number + 1 != table.first {
                break;
            }
            table.first = number;
            table.locations.push_front(location);
            table.cached.extend(contents.map(|it| (number, it)));
        }
        table
    }
}

impl Journal {
    /// Opens or creates the journal. Unless it is unusually long, its records stay in memory until
    /// their replicas are open.
    pub(in crate::server::host) fn open(
        storage: Storage,
        log_bytes_max: u64,
    ) -> Result<Self, Error> {
        let mut options = Options::new();
        options.segment_bytes = (log_bytes_max / 16).clamp(64 << 10, options.segment_bytes);
        options.reserve_bytes = options.reserve_bytes.min(options.segment_bytes);
        options.spare_bytes = 8 * options.segment_bytes;
        let mut room = log_bytes_max.saturating_mul(3);
        let mut scanned = BTreeMap::<u32, Scanned>::new();
        let (mut batches, mut is_foreign) = (BTreeMap::<Position, u64>::new(), false);
        let (journal, _) = node_io::Journal::open(storage, options, |position, record| {
            *batches.entry(position).or_default() += record.bytes.len() as u64 + 8;
            let parts = split(record.bytes);
            match parts.filter(|&(number, first, _)| (first..NUMBER_MAX).contains(&number)) {
                Some(it) => {
                    (scanned.entry(record.stream).or_default()).push(position, it, &mut room)
                }
                None => is_foreign = true,
            }
        })?;
        if is_foreign {
            let (found, wanted) = ("a single node or another program".into(), "a host".into());
            return Err(Error::Foreign { found, wanted });
        }
        let mut opened = Journal {
            reader: Arc::new(Mutex::new(journal.clone())),
            journal,
            streams: BTreeMap::new(),
            pins: BTreeMap::new(),
            span: (0, 0),
            slack_bytes: options.segment_bytes,
            batch: Batch::new(),
            pushed: Vec::new(),
            commit: Default::default(),
            usage: Default::default(),
        };
        for (position, records_bytes) in batches {
            let (records, offset, bytes) = (0, opened.span.1, stored_bytes(records_bytes));
            let pin = Pin {
                records,
                offset,
                bytes,
            };
            opened.pins.insert(position, pin);
            opened.span.1 += bytes;
        }
        for (id, scanned) in scanned {
            let table = scanned.into_table();
            for location in &table.locations {
                opened.usage.needed_bytes += location.bytes;
                (opened.pins.entry(location.position)).and_modify(|pin| pin.records += 1);
            }
            let stream = Stream::new(id, table, &opened.reader);
            opened.streams.insert(id, stream);
        }
        opened.pins.retain(|_, pin| pin.records > 0);
        opened.usage.bytes = opened.journal.bytes();
        Ok(opened)
    }
}
