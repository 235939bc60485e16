//! Where a replica's records are: in a journal of its own, or in a *stream* of its host's journal.
//!
//! The host moves old records to the end of its journal. So a replica knows a record of a stream
//! only by its number, and the stream's table says where that is now.
//!
//! ```text
//! record of a stream: its number 8 | the number of the stream's oldest record 8 | contents
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use node_io::journal::{Batch, Position};
use node_io::{Error, Journal};

use super::Storage;
use crate::network::lock;
use crate::server::prelude::*;

/// What a record takes in a batch beside its contents.
pub(crate) const OVERHEAD_BYTES: u64 = 24;

/// The address of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Place {
    Batch(Position),
    Number(u64),
}

/// Reads a replica's records.
#[derive(Clone)]
pub(crate) enum Records {
    Own(Box<Journal<Storage>>),
    /// With the replica's other files.
    Stream(Stream, Storage),
}

impl Records {
    /// The batch at a position, or one with only the record of a number.
    pub(crate) fn read(&mut self, place: Place) -> Result<Batch, Error> {
        match (self, place) {
            (Records::Own(journal), Place::Batch(position)) => journal.read(position),
            (Records::Stream(stream, _), Place::Number(number)) => {
                let mut batch = Batch::new();
                batch.push(0, &[&stream.read(number)?]);
                Ok(batch)
            }
            (Records::Own(_), Place::Number(_)) | (Records::Stream(..), Place::Batch(_)) => {
                Err(Error::Misuse("the place is not one of this journal"))
            }
        }
    }

    pub(crate) fn into_own(self) -> Option<Journal<Storage>> {
        match self {
            Records::Own(journal) => Some(*journal),
            Records::Stream(..) => None,
        }
    }

    pub(crate) fn directory(&mut self) -> &mut Storage {
        match self {
            Records::Own(journal) => journal.directory(),
            Records::Stream(_, storage) => storage,
        }
    }
}

/// The number of a stored record, that of its stream's oldest one at the time, and its contents.
pub(crate) fn split(record: &[u8]) -> Option<(u64, u64, &[u8])> {
    let (number, rest) = record.split_first_chunk()?;
    let (first, contents) = rest.split_first_chunk()?;
    let [number, first] = [*number, *first].map(u64::from_le_bytes);
    Some((number, first, contents))
}

#[derive(Clone, Copy)]
pub(crate) struct Location {
    pub(crate) position: Position,
    /// With [`OVERHEAD_BYTES`].
    pub(crate) bytes: u64,
}

/// The records that a stream still needs. Only the host's journal job changes where they are.
#[derive(Default)]
pub(crate) struct Table {
    /// The number of the first location.
    pub(crate) first: u64,
    pub(crate) locations: VecDeque<Location>,
    /// Contents by their number, since reading a record reads its whole batch: those that the host's
    /// start has found until the replica is open, and then the rest of the batch that was read last.
    pub(crate) cached: BTreeMap<u64, Box<[u8]>>,
}

impl Table {
    /// The number of the next record.
    pub(crate) fn end(&self) -> u64 {
        self.first + self.locations.len() as u64
    }

    pub(crate) fn location(&mut self, number: u64) -> Option<&mut Location> {
        let at = usize::try_from(number.checked_sub(self.first)?).ok()?;
        self.locations.get_mut(at)
    }
}

/// A stream of a host's journal. Clones are the same stream.
#[derive(Clone)]
pub(crate) struct Stream {
    id: u32,
    table: Arc<Mutex<Table>>,
    /// It is only cloned, so that no read holds the lock.
    journal: Arc<Mutex<Journal<Storage>>>,
}

impl Stream {
    pub(crate) fn new(id: u32, table: Table, journal: &Arc<Mutex<Journal<Storage>>>) -> Self {
        Stream {
            id,
            table: Arc::new(Mutex::new(table)),
            journal: Arc::clone(journal),
        }
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        lock(&self.table)
    }

    pub(crate) fn numbers(&self) -> std::ops::Range<u64> {
        let table = self.table();
        table.first..table.end()
    }

    /// The contents of a record.
    pub(crate) fn read(&self, number: u64) -> Result<Vec<u8>, Error> {
        if let Some(contents) = self.table().cached.get(&number) {
            return Ok(contents.to_vec());
        }
        let locate = || self.table().location(number).map(|it| it.position);
        let dropped = || Error::Misuse("the record was dropped");
        let mut journal = lock(&self.journal).clone();
        loop {
            let position = locate().ok_or_else(dropped)?;
            let batch = match journal.read(position) {
                // The host has moved it meanwhile, and has reused its segment.
                Err(_) if locate() != Some(position) => continue,
                read => read?,
            };
            let own = batch.records().filter(|it| it.stream == self.id);
            let rest = (own.filter_map(|it| split(it.bytes))).filter(|it| it.0 >= number);
            let mut rest: BTreeMap<u64, Box<[u8]>> = rest.map(|it| (it.0, it.2.into())).collect();
            let found = rest.remove(&number).ok_or_else(dropped)?;
            self.table().cached = rest;
            return Ok(found.into());
        }
    }
}
