//! Memory accounting. A value's *footprint* is its size as `--max-memory` and `INFO memory` count
//! it.
//!
//! The footprint is a function of the contents alone: their bytes, and a fixed overhead for each
//! key and item, as on a 64-bit machine. So it is the same on all replicas and after a restart. The
//! overheads within collections must not change, because the [cost](super::Cost) of `COPY` depends
//! on them, and replicas must agree on costs.
//!
//! The total is maintained incrementally. The table updates it whenever the store adds, removes or
//! changes an entry. A collection that keeps its items in a `Sorted` always knows their sum.

use std::sync::Arc;

use super::entry::Entry;
use super::{Shard, Store};
use crate::base::timestamp::Timestamp;

/// The bytes that a key takes besides its own: its bucket in the hash table, a share of the empty
/// buckets, and the allocator's header.
pub(super) const KEY_OVERHEAD: usize = 48;

/// A value whose memory counts against `--max-memory`.
pub(crate) trait Footprint {
    /// The size in bytes, including overhead. This must take constant time.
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
        // The overhead allows for the pointer, the reference counts and the allocator's header.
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
        // The index of expiring keys holds a second copy of the key.
        let key_copies = 1 + usize::from(self.expiry().is_some());
        key_copies * (KEY_OVERHEAD + self.key().len()) + self.value().footprint()
    }
}

impl Store {
    /// The bytes that keys and values take. This includes expired keys that are not swept yet, and
    /// the data of slots that are arriving from other shards.
    pub fn used_memory(&self) -> usize {
        let staged = self.shard().into_iter().flat_map(Shard::staged);
        self.entries.bytes() + staged.map(|(_, bytes)| bytes).sum::<usize>()
    }

    /// The bytes that one key adds to [`used_memory`](Self::used_memory).
    pub fn memory_of(&self, key: &[u8], now: Timestamp) -> Option<usize> {
        self.live(key, now).map(Entry::footprint)
    }

    /// Adds an entry to the table and the expiry index. Its key must not be in the table.
    pub(super) fn insert_entry(&mut self, entry: Entry) {
        self.reindex_expiry(entry.key(), None, entry.expiry());
        self.entries.insert(entry);
    }

    /// Removes a key from the table and the expiry index, without notifying watchers or
    /// subscribers.
    pub(super) fn remove_entry(&mut self, key: &[u8]) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.reindex_expiry(key, entry.expiry(), None);
        Some(entry)
    }
}
