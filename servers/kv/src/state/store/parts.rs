//! A hash table split into many small partitions, called *parts*. Each `Section` of the store keeps
//! its keys in such a table.
//!
//! A key stays in the same partition for as long as the process runs. So `SCAN` can visit the
//! partitions in turn, with any pause between them, and returns each key that exists throughout
//! exactly once. Only one partition is resized at a time, which avoids long rehashing stalls.
//!
//! The first partition gets twice as many keys as the last. Equal ones would all double at the same
//! key count, and then be more than half empty. These double one after another, and each can reuse
//! the memory that another has freed.
//!
//! A shard has one such table for each slot. It begins as a single part, and is split once it has
//! many keys.

use std::hash::BuildHasher;
use std::sync::LazyLock;

use hashbrown::HashTable;
use hashbrown::hash_table::Entry as TableEntry;

use super::entry::Entry;
use crate::base::random::KeyHasher;

/// The number of parts of an unsharded map.
pub(super) const PARTS: usize = 1024;
/// The number of parts of a slot with many keys.
pub(super) const SLOT_PARTS: usize = 256;
/// The most keys of a table with a single part. The next insertion splits it.
const SINGLE_LEN_MAX: usize = 1536;

/// The most operations that prefetching looks ahead, and the most entries that it loads at once.
pub const FETCHED_MAX: usize = 16;

/// Randomly keyed, because clients choose the keys and must not be able to choose collisions.
static HASHER: LazyLock<KeyHasher> = LazyLock::new(KeyHasher::default);

type Part = HashTable<Entry>;

/// A partitioned hash table of entries. Its *width* is its number of parts.
#[derive(Clone, Debug, Default)]
pub(super) struct Parts {
    /// The only part until the table is split, and empty afterwards.
    single: Part,
    /// Empty until the table is split.
    parts: Box<[Part]>,
    /// The number of entries in all parts.
    len: usize,
}

/// A key with its hash, so that it is hashed only once for a lookup in two tables.
#[derive(Clone, Copy, Debug)]
pub(super) struct Key<'a> {
    pub(super) bytes: &'a [u8],
    hash: u64,
}

impl<'a> Key<'a> {
    #[inline]
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        let hash = HASHER.hash_one(bytes);
        Self { bytes, hash }
    }
}

/// The index of a key's part among `width` parts. It uses the middle bits of the hash, because the
/// part's own table uses the lowest and the highest.
#[inline]
fn part_of(hash: u64, width: usize) -> usize {
    const ONE: u64 = 1 << 16;

    // `x` is a fixed-point fraction from 0 to 1. Over that range the slope of (2x + x²) / 3
    // doubles, so the last part gets half as many keys as the first.
    let x = (hash >> 32) % ONE;
    let part = width as u64 * (2 * ONE * x + x * x) / (3 * ONE * ONE);
    usize::try_from(part).unwrap_or(0)
}

impl Parts {
    /// A table with `width` partitions.
    pub(super) fn new(width: usize) -> Self {
        let count = if width > 1 { width } else { 0 };
        Self {
            parts: vec![Part::default(); count].into(),
            ..Self::default()
        }
    }

    /// The number of parts.
    pub(super) fn width(&self) -> usize {
        self.parts.len().max(1)
    }

    #[inline]
    fn part_for(&self, hash: u64) -> &Part {
        match self.parts.len() {
            0 => &self.single,
            width => &self.parts[part_of(hash, width)],
        }
    }

    #[inline]
    fn part_for_mut(&mut self, hash: u64) -> &mut Part {
        match self.parts.len() {
            0 => &mut self.single,
            width => &mut self.parts[part_of(hash, width)],
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn get(&self, key: Key<'_>) -> Option<&Entry> {
        let part = self.part_for(key.hash);
        part.find(key.hash, |entry| entry.key() == key.bytes)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, key: Key<'_>) -> Option<&mut Entry> {
        let part = self.part_for_mut(key.hash);
        part.find_mut(key.hash, |entry| entry.key() == key.bytes)
    }

    /// Prefetches the entries of some keys, each given with its table. In a large table each access
    /// costs four dependent cache misses; here the CPU can overlap those of different keys.
    pub(super) fn fetch<'a, 'k>(mut keys: impl Iterator<Item = (&'a Self, &'k [u8])>) {
        loop {
            // Hash a batch of keys first, so that the lookups below follow each other closely.
            let mut hashes = [None; FETCHED_MAX];
            let batch = hashes.iter_mut().zip(&mut keys);
            let hashed =
                batch.map(|(cell, (parts, key))| *cell = Some((parts, Key::new(key).hash)));
            // A single lookup has nothing to overlap with.
            if hashed.count() < 2 {
                return;
            }

            let mut found = [None; FETCHED_MAX];
            let lookups = hashes.iter().map_while(|lookup| *lookup);
            for (cell, (parts, hash)) in found.iter_mut().zip(lookups) {
                // The first candidate is nearly always right, so keys are not compared.
                *cell = parts.part_for(hash).find(hash, |_| true);
            }

            // Reading each key's length loads its entry. `black_box` keeps those reads in the code.
            let lens = found.into_iter().flatten().map(|entry| entry.key().len());
            core::hint::black_box(lens.fold(0, usize::wrapping_add));
        }
    }

    /// Inserts an entry, replacing any previous entry of its key.
    pub(super) fn insert(&mut self, entry: Entry) {
        let Key { bytes, hash } = Key::new(entry.key());
        // Split a table that has outgrown its single part.
        if self.single.len() >= SINGLE_LEN_MAX {
            let unsplit = core::mem::replace(self, Self::new(SLOT_PARTS));
            for moved in unsplit.single {
                self.insert(moved);
            }
        }

        let part = self.part_for_mut(hash);
        if part.len() == part.capacity() {
            // The part is about to grow and rehash all its keys, with one cache miss after another.
            // Reading them first lets the CPU overlap the misses.
            let last_bytes = part.iter().filter_map(|known| known.key().last());
            core::hint::black_box(last_bytes.fold(0, |sum, byte| sum ^ byte));
        }

        let has_same_key = |known: &Entry| known.key() == bytes;
        match part.entry(hash, has_same_key, |known| Key::new(known.key()).hash) {
            TableEntry::Occupied(mut occupied) => *occupied.get_mut() = entry,
            TableEntry::Vacant(vacant) => {
                vacant.insert(entry);
                self.len += 1;
            }
        }
    }

    pub(super) fn remove(&mut self, key: Key<'_>) -> Option<Entry> {
        let part = self.part_for_mut(key.hash);
        let found = part.find_entry(key.hash, |entry| entry.key() == key.bytes);
        let (entry, _) = found.ok()?.remove();
        self.len -= 1;
        Some(entry)
    }

    /// Removes at most `count` entries, and passes them to `take`. All come from one part, so at
    /// most one part of the receiving table has to grow.
    pub(super) fn drain(&mut self, count: usize, mut take: impl FnMut(Entry)) {
        let mut parts = self.parts.iter_mut().chain([&mut self.single]);
        let Some(part) = parts.find(|part| !part.is_empty()) else {
            return;
        };

        for entry in part.extract_if(|_| true).take(count) {
            self.len -= 1;
            take(entry);
        }

        // Free the memory of a drained part.
        if part.is_empty() {
            *part = Part::default();
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.parts.iter().flatten().chain(&self.single)
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = Entry> {
        self.parts.into_iter().flatten().chain(self.single)
    }

    /// The entries of one of `width` parts. If the table is not split yet, these are the entries
    /// that the split will put there.
    pub(super) fn part(&self, part: usize, width: usize) -> impl Iterator<Item = &Entry> {
        let belongs =
            move |entry: &&Entry| width == 1 || part_of(Key::new(entry.key()).hash, width) == part;
        self.parts
            .get(part)
            .into_iter()
            .flatten()
            .chain(self.single.iter().filter(belongs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_part_is_twice_as_likely_as_the_last_and_no_key_is_beyond() {
        let mut shares = [0; PARTS];
        (0..1 << 16).for_each(|bits: u64| shares[part_of(bits << 32, PARTS)] += 1);
        assert_eq!((shares[0], shares[PARTS - 1]), (96, 48));
    }
}
