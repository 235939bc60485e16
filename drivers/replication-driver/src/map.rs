//! The replicated map: one last-writer-wins register for each key.
//!
//! Every key has its own slot, so a merge always fits and a removal needs no tombstone beyond that
//! slot. The map holds nothing for each device, so any number of them can come and go. Its version
//! vector, which has the greatest time of each writer, is derived from the timestamps in the slots.
//!
//! An *entry* is one write: a key, a writer, a Lamport time, and a value or a removal. Replicas
//! compare the *digest* of their maps to learn whether they differ, and then send each other
//! *deltas*: the entries that a version vector does not cover.

use clocks::hybrid::{Stamp, Time};
use replication_core::crdt::{Crdt, LastWriter};
use replication_core::reconcile::digest;

use crate::WriteError;
use crate::wire::{Cursor, Entry, Reader, Writer};

/// The value of a setting: at most `VALUE` bytes.
pub type Value<const VALUE: usize> = heapless::Vec<u8, VALUE, u8>;

/// The latest write to one key. It has the contents of a `LastWriter` register, without the padding
/// that would take a third of the map.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Slot<const VALUE: usize> {
    /// The Lamport time, little-endian. A `u64` would need alignment.
    time: [u8; 8],
    /// The id of the device that made the write. It breaks ties between equal times.
    writer: u8,
    /// `None` after a removal.
    value: Option<Value<VALUE>>,
}

/// The settings of one device, indexed by key.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Map<const KEYS: usize, const VALUE: usize> {
    slots: [Option<Slot<VALUE>>; KEYS],
    /// For each key, the value that `revision` had after the key's last change.
    revisions: [u32; KEYS],
    /// The number of changes since the device started. Flash wears out long before it overflows.
    revision: u32,
    /// The sum of the hashes of all entries.
    digest: u64,
    /// The greatest time of the received entries that were skipped because they are [`Oversized`].
    skipped: u64,
}

/// The entry needs a larger `KEYS` or `VALUE`.
pub(crate) struct Oversized;

impl<const KEYS: usize, const VALUE: usize> Map<KEYS, VALUE> {
    pub(crate) const fn new() -> Self {
        Self {
            slots: [const { None }; KEYS],
            revisions: [0; KEYS],
            revision: 0,
            digest: 0,
            skipped: 0,
        }
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn get(&self, key: u8) -> Option<&Value<VALUE>> {
        self.slots.get(usize::from(key))?.as_ref()?.value.as_ref()
    }

    /// Of the keys that have changed since `revision`, returns the one whose latest change is the
    /// oldest, and the revision of that change.
    pub(crate) fn changed_after(&self, revision: u32) -> Option<(u8, u32)> {
        let keys = (0..=u8::MAX).zip(self.revisions.iter().copied());
        keys.filter(|&(_, changed_at)| changed_at > revision)
            .min_by_key(|&(_, changed_at)| changed_at)
    }

    fn entry(&self, key: u8) -> Option<Entry<'_>> {
        let slot = self.slots.get(usize::from(key))?.as_ref()?;
        Some(Entry {
            key,
            writer: slot.writer,
            time: u64::from_le_bytes(slot.time),
            value: slot.value.as_deref(),
        })
    }

    /// The latest write to each key, including removals, in the order of the keys.
    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        let keys = (0..=u8::MAX).take(KEYS);
        keys.filter_map(|key| self.entry(key))
    }

    /// Remembers the time of an oversized entry. A later local write gets a greater time, and so
    /// replaces that entry on the devices that hold it.
    pub(crate) fn skip(&mut self, entry: &Entry<'_>) {
        self.skipped = self.skipped.max(entry.time);
    }

    /// Returns the Lamport time for a local write to `key`, which is later than the times of all
    /// entries, held or skipped.
    pub(crate) fn next_time(&self, key: u8) -> Result<u64, WriteError> {
        let latest = self.entries().map(|entry| entry.time).max();
        let latest = latest.max(Some(self.skipped));

        // If the greatest time is `u64::MAX`, only exceed this key's own time. A faulty peer that
        // sends that time then blocks one key, not the whole map.
        let next_for_key = || self.entry(key).map_or(0, |entry| entry.time).checked_add(1);
        let next = latest.unwrap_or(0).checked_add(1).or_else(next_for_key);
        next.ok_or(WriteError::Exhausted)
    }

    /// Whether merging the entry would change the map.
    pub(crate) fn lacks(&self, entry: &Entry<'_>) -> Result<bool, Oversized> {
        if usize::from(entry.key) >= KEYS || entry.value.is_some_and(|value| value.len() > VALUE) {
            return Err(Oversized);
        }
        // `join` returns whether it changed the register.
        Ok(register(self.entry(entry.key)).join(&register(Some(*entry))))
    }

    /// Stores the entry if it wins against the key's current one, and is not oversized.
    pub(crate) fn merge(&mut self, entry: &Entry<'_>) {
        let replaced_hash = self.entry(entry.key).map_or(0, |old| hash(&old));
        let index = usize::from(entry.key);
        if let Ok(true) = self.lacks(entry)
            && let Ok(value) = entry.value.map(to_value).transpose()
            && let Some(slot) = self.slots.get_mut(index)
            && let Some(revision) = self.revisions.get_mut(index)
        {
            *slot = Some(Slot {
                time: entry.time.to_le_bytes(),
                writer: entry.writer,
                value,
            });
            self.revision = self.revision.saturating_add(1);
            *revision = self.revision;
            // The digest is a sum, so it can be updated without hashing the other entries.
            self.digest = self
                .digest
                .wrapping_sub(replaced_hash)
                .wrapping_add(hash(entry));
        }
    }

    /// Writes the version vector. A writer that does not fit into the message is left out, and the
    /// peer then sends all of that writer's entries.
    pub(crate) fn write_vector(&self, message: &mut Writer<'_>) {
        for entry in self.entries() {
            // Each writer is listed once, with the time of its latest entry.
            let is_later =
                |other: Entry<'_>| other.writer == entry.writer && other.cursor() > entry.cursor();
            if !self.entries().any(is_later) {
                message.version(entry.writer, entry.time);
            }
        }
    }

    /// Writes the entries after the cursor `after` that the peer's version vector does not cover.
    /// Returns whether all of them fit into the message.
    ///
    /// The oldest go first. A receiver that gets only the first deltas then has no gap below the
    /// times in its version vector.
    pub(crate) fn write_delta(
        &self,
        mut after: Cursor,
        vector: Reader<'_>,
        message: &mut Writer<'_>,
    ) -> bool {
        loop {
            let missing = |entry: &Entry<'_>| entry.cursor() > after && !vector.covers(entry);
            let Some(entry) = self.entries().filter(missing).min_by_key(Entry::cursor) else {
                return true;
            };
            if !message.entry(&entry) {
                return false;
            }
            after = entry.cursor();
        }
    }
}

/// A register that holds `entry`, so that `LastWriter` decides which of two entries wins.
fn register(entry: Option<Entry<'_>>) -> LastWriter<Option<&[u8]>, u8> {
    let mut register = LastWriter::new();
    if let Some(entry) = entry {
        let time = Time::from_bits(entry.time);
        let id = entry.writer;
        // The first write is never stale.
        let _ = register.write(Stamp { time, id }, &entry.value);
    }
    register
}

/// Copies `bytes` into a `Value`, if they fit.
pub(crate) fn to_value<const VALUE: usize>(bytes: &[u8]) -> Result<Value<VALUE>, Oversized> {
    let mut value = Value::new();
    for byte in bytes {
        value.push(*byte).map_err(|_| Oversized)?;
    }
    Ok(value)
}

/// The entry's contribution to the map's digest, as `WIRE.md` specifies it.
fn hash(entry: &Entry<'_>) -> u64 {
    let value = entry.value.map_or(0, digest);
    let key_and_writer = u64::from_le_bytes([entry.key, entry.writer, 0, 0, 0, 0, 0, 0]);
    let words = [key_and_writer, entry.time, value].map(u64::to_le_bytes);
    digest(words.as_flattened())
}
