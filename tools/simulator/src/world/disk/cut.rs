//! A power cut whose outcome the caller specifies exactly.

use super::{Disk, Operation, keep_snapshot, store_prefix};
use crate::world::clock::Moment;

/// What survives of the pending operations after a power cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Remains {
    /// How many of the oldest operations completed without being acknowledged.
    pub whole: usize,
    /// How many bytes of the next operation were written, if it stores a record.
    pub torn: Option<usize>,
}

impl Disk {
    /// The pending operations, oldest first: a record's size in bytes, or `None` for other
    /// operations.
    pub(crate) fn under_way(&self) -> impl Iterator<Item = Option<usize>> {
        let mut records = self.records.iter();
        self.operations
            .iter()
            .map(move |operation| match operation {
                Operation::Record => records.next().map(|record| record.bytes.len()),
                Operation::Snapshot | Operation::Part => None,
            })
    }

    /// The total size and the number of stored records, which change with every write.
    pub(crate) fn stored(&self) -> (usize, usize) {
        self.journal.extent()
    }

    /// Power is cut.
    pub(crate) fn cut(&mut self, now: Moment, remains: Remains) {
        let (durable, journal) = (&mut self.durable, &mut self.journal);
        let snapshots = &mut self.snapshots;
        if let Some(stored) = self.tail_bytes.take() {
            store_prefix(&self.tail, stored, durable, journal, snapshots);
        }
        for (place, operation) in self.operations.iter().enumerate() {
            let is_whole = place < remains.whole;
            match operation {
                Operation::Record => {
                    let Some(record) = self.records.take_first() else {
                        continue;
                    };
                    let torn = remains.torn.filter(|_| place == remains.whole);
                    let whole = is_whole.then_some(record.bytes.len());
                    if let Some(bytes) = whole.or(torn) {
                        store_prefix(record, bytes, durable, journal, snapshots);
                    }
                }
                Operation::Snapshot => {
                    if let Some(made) = self.made.take_first()
                        && is_whole
                    {
                        keep_snapshot(snapshots, made);
                    }
                }
                // A snapshot transfer starts over after a restart.
                Operation::Part => {}
            }
        }
        self.clear_operations();
        self.is_receiving = false;
        self.received.clear();
        self.idle_from = now;
    }

    /// Flips a bit in the record with this index.
    pub(crate) fn flip(&mut self, place: usize, bit: usize) {
        self.journal.flip(place, bit);
    }
}
