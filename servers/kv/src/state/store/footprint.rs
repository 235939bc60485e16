//! How much memory the map takes, as `--max-memory` and `INFO memory` count it.
//!
//! The count is a function of the contents alone: their bytes, and a fixed overhead for each key
//! and item, as on a 64-bit machine. So it is the same on all replicas and after a restart. The
//! [cost](super::Cost) of `COPY` depends on it, which fixes the overheads within collections.
//!
//! The table counts every change of an entry, and a collection that keeps its
//! items in a `Sorted` has their sum at hand.

use std::sync::Arc;

use super::entry::Entry;
use super::{Shard, Store};
use crate::base::timestamp::Timestamp;

/// A key's slot in the table, a share of the free slots, and the allocator's header.
pub(super) const KEY_OVERHEAD: usize = 48;

/// Something that takes memory in the map.
pub(crate) trait Footprint {
    /// Its bytes, overhead included. This takes constant time.
    fn footprint(&self) -> usize;
}

impl Footprint for () {
    fn footprint(&self) -> usize {
        0
    }
}

impl Footprint for u64 {
    fn footprint(&self) -> usize {
        8
    }
}

impl Footprint for Arc<[u8]> {
    fn footprint(&self) -> usize {
        48 + self.len()
    }
}

impl<A: Footprint, B: Footprint> Footprint for (A, B) {
    fn footprint(&self) -> usize {
        self.0.footprint() + self.1.footprint()
    }
}

impl Footprint for Entry {
    fn footprint(&self) -> usize {
        // The index of expiring keys has the key once more.
        let keys = 1 + usize::from(self.expiry().is_some());
        keys * (KEY_OVERHEAD + self.key().len()) + self.value().footprint()
    }
}

impl Store {
    /// The bytes that the keys and values take, those included that expired and were not removed yet.
    pub fn used_memory(&self) -> usize {
        let staged = self.shard().into_iter().flat_map(Shard::staged);
        self.entries.bytes() + staged.map(|(_, bytes)| bytes).sum::<usize>()
    }

    /// What one key adds to [`used_memory`](Self::used_memory).
    pub fn memory_of(&self, key: &[u8], now: Timestamp) -> Option<usize> {
        self.live(key, now).map(Entry::footprint)
    }

    /// Adds a key that is not there.
    pub(super) fn insert_entry(&mut self, entry: Entry) {
        self.index(entry.key(), None, entry.expiry());
        self.entries.insert(entry);
    }

    /// Removes a key, and tells nobody.
    pub(super) fn remove_entry(&mut self, key: &[u8]) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.index(key, entry.expiry(), None);
        Some(entry)
    }

    /// Gives the entry of a key to `change`, if there is one; says whether there is.
    pub(super) fn change_entry(&mut self, key: &[u8], change: impl FnOnce(&mut Entry)) -> bool {
        self.entries.change(key, change)
    }
}
