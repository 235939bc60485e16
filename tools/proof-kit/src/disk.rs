//! Simulated storage: a few files of records. Records are written atomically, as they would be with
//! checksums.
//!
//! Each simulated host has a [`Disk`]. A node's write is first a pending `Write`, which the
//! simulation later completes, fails (see [`Fate`]) or loses in a crash. A node that restarts reads
//! its state from the disk.

use clocks::Instant;
use serde::de::DeserializeOwned;

use crate::fingerprint::Print;
use crate::read;

/// A node's durable state: numbered files, each a sequence of records.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct Disk(
    /// The records of all files, oldest first, each with the number of its file.
    Vec<(u8, Vec<u8>)>,
    /// The damaged record, if there is one.
    Option<Damage>,
);

/// The one record whose checksum would fail.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
struct Damage {
    file: u8,
    /// The record's index in its file.
    index: usize,
}

/// A pending write.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Write {
    pub(crate) file: u8,
    /// Whether it replaces the file's contents instead of appending.
    pub(crate) is_replacement: bool,
    pub(crate) record: Vec<u8>,
}

impl Disk {
    /// The records of a file, the oldest first.
    pub fn records(&self, file: u8) -> impl DoubleEndedIterator<Item = &[u8]> {
        let records = self.0.iter().filter(move |(owner, _)| *owner == file);
        records.map(|(_, record)| record.as_slice())
    }

    /// Decodes the latest record of a file. `None` if the file is empty, or the record is not a
    /// `T`.
    pub fn last<T: DeserializeOwned>(&self, file: u8) -> Option<T> {
        read(self.records(file).next_back()?)
    }

    /// Whether nothing was ever stored.
    pub fn is_blank(&self) -> bool {
        self.0.is_empty()
    }

    /// The index among [`records`](Disk::records) of a record whose checksum would fail. Only
    /// [`Hazard::DamagedRecord`](crate::Hazard::DamagedRecord) makes one, and it lasts until the
    /// file is replaced.
    pub fn damaged(&self, file: u8) -> Option<usize> {
        let damage = self.1.filter(|damage| damage.file == file);
        damage.map(|damage| damage.index)
    }

    /// Whether any file has a [damaged](Disk::damaged) record.
    pub fn is_damaged(&self) -> bool {
        self.1.is_some()
    }

    /// The number of records in all files.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Flips a bit of a record, unless there is no such record or one is damaged already. Returns
    /// whether it did. `record` counts the records of all files.
    pub(crate) fn damage(&mut self, record: usize) -> bool {
        let Some((file, bytes)) = self.0.get_mut(record).filter(|_| self.1.is_none()) else {
            return false;
        };

        // The record's hash chooses the bit, so that a replay flips the same one without an RNG.
        let mut hasher = Print::new(Instant::ZERO, &[]);
        hasher.value(bytes);
        let bit = hasher.end() as usize % (8 * bytes.len()).max(1);
        if let Some(byte) = bytes.get_mut(bit / 8) {
            *byte ^= 1 << (bit % 8);
        }

        let file = *file;
        let index = self.0[..record]
            .iter()
            .filter(|(owner, _)| *owner == file)
            .count();
        self.1 = Some(Damage { file, index });
        true
    }

    /// Makes a write durable. Replacing a file also removes its damage.
    pub(crate) fn store(&mut self, write: Write) {
        if write.is_replacement {
            self.0.retain(|(file, _)| *file != write.file);
            self.1.take_if(|damage| damage.file == write.file);
        }
        self.0.push((write.file, write.record));
    }

    pub(crate) fn wipe(&mut self) {
        *self = Disk::default();
    }
}

/// The outcome of a write.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[doc(alias = "WriteOutcome")]
pub enum Fate {
    /// The write is stored.
    Stored,
    /// The write failed, and the file is unchanged.
    Failed,
    /// The write is reported as failed, but was stored.
    FailedYetStored,
}

impl Fate {
    /// Each outcome with its name in a trace.
    pub(crate) const ALL: [(&'static str, Fate); 3] = [
        ("stored", Fate::Stored),
        ("failed", Fate::Failed),
        ("failed-yet-stored", Fate::FailedYetStored),
    ];
}
