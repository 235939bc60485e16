//! An LRU store of records with a budget in bytes.
//!
//! A map finds a key's slot. Slots are linked in order of last use, and the least recently used is
//! evicted when the budget is exceeded. A slot never moves, so a full walk ([`Store::scan`]) can be
//! incremental.
//!
//! Expired records are never returned. Their memory is freed by [`Store::sweep`] or by eviction.
//!
//! A record is a key's value or tombstone, with a version. The store keeps the later of two
//! versions, so replicated writes may arrive in any order. Each [node](crate::node) has one store.

use std::collections::HashMap;

use crate::record::{Bytes, Millis, Record, VERSION_ZERO, Version};

/// The memory overhead of a record: its slot, its map entry and the allocator's share.
pub const OVERHEAD: usize = 160;

/// The slot index that marks an end of the LRU list.
const NONE: u32 = u32::MAX;

#[derive(Debug)]
struct Slot {
    key: Bytes,
    record: Record,
    /// When the record was last read or written.
    used_at: Millis,
    /// The next more recently used slot, or `NONE`.
    newer: u32,
    /// The next less recently used slot, or `NONE`.
    older: u32,
}

/// The counts of removed records, by cause.
#[derive(Clone, Copy, Debug, Default)]
pub struct Removals {
    /// Values that were evicted to make room.
    pub evicted: u64,
    /// Values that were freed because they had expired.
    pub expired: u64,
}

/// The records of one node.
#[derive(Debug)]
pub struct Store {
    bytes_max: usize,
    /// The bytes of the budget that are in use. See [`size`].
    bytes: usize,
    /// The slot index of each key.
    indices: HashMap<Bytes, u32>,
    slots: Vec<Option<Slot>>,
    /// The indices of the empty slots.
    free: Vec<u32>,
    /// The most recently used slot, or `NONE`.
    newest: u32,
    /// The least recently used slot, or `NONE`.
    oldest: u32,
    /// The number of records that are not tombstones.
    values: usize,
    /// A record for an unknown key is refused unless it is later than this version. The key may
    /// have been deleted, by a flush or by a tombstone that has been evicted since.
    floor: Version,
    /// The counts of evicted and expired records so far.
    pub removals: Removals,
}

/// How many bytes of the budget a record takes.
pub fn size(key: &[u8], record: &Record) -> usize {
    let value = record.value.as_ref().map_or(0, |value| value.len());
    key.len() + value + OVERHEAD
}

impl Store {
    /// An empty store that holds at most `bytes_max` bytes.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            bytes: 0,
            indices: HashMap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            newest: NONE,
            oldest: NONE,
            values: 0,
            floor: VERSION_ZERO,
            removals: Removals::default(),
        }
    }

    /// The number of values, including expired ones that have not been swept yet.
    pub fn len(&self) -> usize {
        self.values
    }

    /// Whether there is no value.
    pub fn is_empty(&self) -> bool {
        self.values == 0
    }

    /// The number of bytes of the budget that are in use.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The record of a key, even if it is a tombstone or has expired. It does not count as a use.
    pub fn peek(&self, key: &[u8]) -> Option<&Record> {
        let index = self.indices.get(key)?;
        self.slot(*index).map(|slot| &slot.record)
    }

    /// The record of a key that has a live value. It becomes the most recently used.
    pub fn get(&mut self, key: &[u8], now: Millis) -> Option<&Record> {
        let index = *self.indices.get(key)?;
        self.slot(index)?.record.value_at(now)?;
        self.unlink(index);
        self.link_newest(index);
        let slot = self.slot_mut(index)?;
        slot.used_at = now;
        Some(&slot.record)
    }

    /// Stores a record, and returns whether it did. It is refused if a later version is known, or
    /// if it does not fit. `used_at` is its last use, so that a record from another node does not
    /// evict more recently used ones.
    pub fn put(&mut self, key: &[u8], record: Record, used_at: Millis) -> bool {
        let known = self.indices.get(key).copied();
        let latest = known
            .and_then(|index| self.slot(index))
            .map_or(self.floor, |slot| slot.record.version);
        if record.version <= latest {
            return false;
        }

        let needed = size(key, &record);
        if needed > self.bytes_max {
            // The new record can never fit, but it still makes the old one stale.
            if let Some(index) = known {
                self.remove(index);
            }
            return false;
        }

        // A full store does not take a new key that was used less recently than its own LRU record.
        let oldest_use = self.slot(self.oldest).map_or(0, |slot| slot.used_at);
        if known.is_none() && self.bytes + needed > self.bytes_max && oldest_use > used_at {
            return false;
        }

        // Reuse the allocation of a known key, which the map and the slot share.
        let key = match known.and_then(|index| self.remove(index)) {
            Some(slot) => slot.key,
            None => key.into(),
        };
        self.insert(key, record, used_at);
        while self.bytes > self.bytes_max {
            self.evict();
        }
        true
    }

    /// Removes a key's record, without leaving a tombstone.
    pub fn forget(&mut self, key: &[u8]) {
        if let Some(index) = self.indices.get(key) {
            self.remove(*index);
        }
    }

    /// Removes everything, and from now on refuses records up to `version`.
    pub fn clear(&mut self, version: Version) {
        *self = Self {
            floor: self.floor.max(version),
            removals: self.removals,
            ..Self::new(self.bytes_max)
        };
    }

    /// Visits the records in up to `count` slots, starting at the slot `cursor`. `visit` gets the
    /// key, the record and the time of its last use, and returns `false` to stop.
    ///
    /// Returns the next cursor, or `None` at the end. A record that exists throughout the scan is
    /// visited exactly once.
    pub fn scan(
        &self,
        cursor: u32,
        count: usize,
        mut visit: impl FnMut(&Bytes, &Record, Millis) -> bool,
    ) -> Option<u32> {
        let mut next = cursor;
        for slot in self.slots.get(cursor as usize..)?.iter().take(count) {
            next += 1;
            if let Some(slot) = slot
                && !visit(&slot.key, &slot.record, slot.used_at)
            {
                break;
            }
        }
        Some(next).filter(|next| (*next as usize) < self.slots.len())
    }

    /// Examines `count` slots, starting at the slot `cursor`, and frees the records that have
    /// expired or whose key `keep` rejects. Returns the next cursor, which is 0 after the last
    /// slot.
    pub fn sweep(
        &mut self,
        cursor: u32,
        count: u32,
        now: Millis,
        keep: impl Fn(&[u8]) -> bool,
    ) -> u32 {
        for index in cursor..cursor.saturating_add(count) {
            if index as usize >= self.slots.len() {
                return 0;
            }
            let Some(slot) = self.slot(index) else {
                continue;
            };
            let is_expired = slot.record.is_expired(now);
            if is_expired || !keep(&slot.key) {
                self.removals.expired += u64::from(is_expired && slot.record.value.is_some());
                self.remove(index);
            }
        }
        cursor.saturating_add(count)
    }

    /// Removes the least recently used record.
    fn evict(&mut self) {
        let Some(slot) = self.remove(self.oldest) else {
            return;
        };
        match slot.record.value {
            Some(_) => self.removals.evicted += 1,
            // Without the tombstone, only the floor keeps an old copy from restoring the key.
            None => self.floor = self.floor.max(slot.record.version),
        }
    }

    /// Adds a record for a key that has none, as the most recently used.
    fn insert(&mut self, key: Bytes, record: Record, used_at: Millis) {
        self.bytes += size(&key, &record);
        self.values += usize::from(record.value.is_some());
        let slot = Some(Slot {
            key: key.clone(),
            record,
            used_at,
            newer: NONE,
            older: NONE,
        });

        let index = match self.free.pop() {
            Some(index) => {
                self.slots[index as usize] = slot;
                index
            }
            None => {
                self.slots.push(slot);
                // Cannot fail: a slot takes more than 64 bytes, so memory runs out before the
                // indices do.
                u32::try_from(self.slots.len() - 1).unwrap_or(NONE)
            }
        };
        self.indices.insert(key, index);
        self.link_newest(index);
    }

    /// Empties a slot, and returns its contents. Returns `None` if it is empty, or `index` is
    /// `NONE`.
    fn remove(&mut self, index: u32) -> Option<Slot> {
        self.slot(index)?;
        self.unlink(index);
        let slot = self.slots.get_mut(index as usize)?.take()?;
        self.free.push(index);
        self.indices.remove(&slot.key);
        self.bytes -= size(&slot.key, &slot.record);
        self.values -= usize::from(slot.record.value.is_some());
        Some(slot)
    }

    fn slot(&self, index: u32) -> Option<&Slot> {
        self.slots.get(index as usize)?.as_ref()
    }

    fn slot_mut(&mut self, index: u32) -> Option<&mut Slot> {
        self.slots.get_mut(index as usize)?.as_mut()
    }

    /// Takes a slot out of the LRU list.
    fn unlink(&mut self, index: u32) {
        let Some((newer, older)) = self.slot(index).map(|slot| (slot.newer, slot.older)) else {
            return;
        };
        match self.slot_mut(newer) {
            Some(slot) => slot.older = older,
            None => self.newest = older,
        }
        match self.slot_mut(older) {
            Some(slot) => slot.newer = newer,
            None => self.oldest = newer,
        }
    }

    /// Puts an unlinked slot at the most recently used end of the LRU list.
    fn link_newest(&mut self, index: u32) {
        let older = core::mem::replace(&mut self.newest, index);
        if let Some(slot) = self.slot_mut(index) {
            slot.newer = NONE;
            slot.older = older;
        }
        match self.slot_mut(older) {
            Some(slot) => slot.newer = index,
            None => self.oldest = index,
        }
    }
}

#[cfg(test)]
mod tests;
