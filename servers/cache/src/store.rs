//! An LRU store of records with a budget in bytes.
//!
//! A map finds a key's slot. Slots are linked in order of last use, and the least recently used is
//! evicted when the budget is exceeded. A slot never moves, so a full walk ([`Store::scan`]) can be
//! incremental.
//!
//! Expired records are never returned. Their memory is freed by [`Store::sweep`] or by eviction.

use std::collections::HashMap;

use crate::record::{Bytes, Millis, Record, VERSION_ZERO, Version};

/// The memory overhead of a record: its slot, its map entry and the allocator's share.
pub const OVERHEAD: usize = 160;

/// There is no slot there.
const NONE: u32 = u32::MAX;

#[derive(Debug)]
struct Slot {
    key: Bytes,
    record: Record,
    /// When it was last asked for or written.
    used_at: Millis,
    newer: u32,
    older: u32,
}

impl Slot {
    fn size(&self) -> usize {
        size(&self.key, &self.record)
    }
}

/// The counts of removed records, by cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gone {
    /// Evicted to make room.
    pub evicted: u64,
    /// Expired.
    pub expired: u64,
}

/// The records of one node.
#[derive(Debug)]
pub struct Store {
    bytes_max: usize,
    bytes: usize,
    places: HashMap<Bytes, u32>,
    slots: Vec<Option<Slot>>,
    free: Vec<u32>,
    newest: u32,
    oldest: u32,
    values: usize,
    /// What is not known here and not later than this is not taken: it may have been deleted.
    floor: Version,
    gone: Gone,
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
            places: HashMap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            newest: NONE,
            oldest: NONE,
            values: 0,
            floor: VERSION_ZERO,
            gone: Gone::default(),
        }
    }

    /// How many values there are, expired ones included until they are swept.
    pub fn len(&self) -> usize {
        self.values
    }

    /// Whether there is no value.
    pub fn is_empty(&self) -> bool {
        self.values == 0
    }

    /// How many bytes of the budget are taken.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The counts of evicted and expired records so far.
    pub fn gone(&self) -> Gone {
        self.gone
    }

    /// What is known of a key, deletions included. Does not count as a use.
    pub fn peek(&self, key: &[u8]) -> Option<&Record> {
        let place = self.places.get(key)?;
        self.slot(*place).map(|slot| &slot.record)
    }

    /// The record of a key that has a live value. It becomes the most recently used.
    pub fn get(&mut self, key: &[u8], now: Millis) -> Option<&Record> {
        let place = *self.places.get(key)?;
        self.slot(place)?.record.value_at(now)?;
        self.unlink(place);
        self.link_newest(place);
        let slot = self.slot_mut(place)?;
        slot.used_at = now;
        Some(&slot.record)
    }

    /// Stores a record unless a later one is known, and returns whether it did. `used_at` is its
    /// last use, so that a transferred record does not evict more recently used ones.
    pub fn put(&mut self, key: &[u8], record: Record, used_at: Millis) -> bool {
        let known = self.places.get(key).copied();
        let latest = known
            .and_then(|place| self.slot(place))
            .map_or(self.floor, |slot| slot.record.version);
        if record.version <= latest {
            return false;
        }
        let needed = size(key, &record);
        if needed > self.bytes_max {
            // What is known is out of date all the same.
            known.map(|place| self.remove(place));
            return false;
        }
        let oldest_use = self.slot(self.oldest).map_or(0, |slot| slot.used_at);
        if known.is_none() && self.bytes + needed > self.bytes_max && oldest_use > used_at {
            return false;
        }
        // The key is shared between the map and the slot.
        let key = match known {
            Some(place) => match self.remove(place) {
                Some(slot) => slot.key,
                None => key.into(),
            },
            None => key.into(),
        };
        self.insert(key, record, used_at);
        while self.bytes > self.bytes_max {
            self.evict();
        }
        true
    }

    /// Forgets what is known of a key.
    pub fn forget(&mut self, key: &[u8]) {
        if let Some(place) = self.places.get(key) {
            self.remove(*place);
        }
    }

    /// Removes everything, and from now on refuses records up to `version`.
    pub fn clear(&mut self, version: Version) {
        let floor = self.floor.max(version);
        let gone = self.gone;
        *self = Self::new(self.bytes_max);
        (self.floor, self.gone) = (floor, gone);
    }

    /// Passes the records in `count` slots from `cursor` on to `look`, with their key and last use,
    /// while it returns `true`. Returns the next cursor, or `None` at the end. A record that exists
    /// throughout the scan is visited exactly once.
    pub fn scan(
        &self,
        cursor: u32,
        count: usize,
        mut look: impl FnMut(&Bytes, &Record, Millis) -> bool,
    ) -> Option<u32> {
        let mut next = cursor;
        for slot in self.slots.get(cursor as usize..)?.iter().take(count) {
            next += 1;
            if let Some(slot) = slot
                && !look(&slot.key, &slot.record, slot.used_at)
            {
                break;
            }
        }
        Some(next).filter(|next| (*next as usize) < self.slots.len())
    }

    /// Frees the records in `count` slots from `cursor` on that have expired or that `keep`
    /// rejects. Returns the next cursor, which is 0 after the last slot.
    pub fn sweep(
        &mut self,
        cursor: u32,
        count: u32,
        now: Millis,
        keep: impl Fn(&[u8]) -> bool,
    ) -> u32 {
        for place in cursor..cursor.saturating_add(count) {
            if place as usize >= self.slots.len() {
                return 0;
            }
            let Some(slot) = self.slot(place) else {
                continue;
            };
            let is_expired = slot.record.is_expired(now);
            if is_expired || !keep(&slot.key) {
                self.gone.expired += u64::from(is_expired && slot.record.value.is_some());
                self.remove(place);
            }
        }
        cursor.saturating_add(count)
    }

    fn evict(&mut self) {
        let Some(slot) = self.remove(self.oldest) else {
            return;
        };
        match slot.record.value {
            Some(_) => self.gone.evicted += 1,
            // From here on nobody can say any more whether an old copy of this key was deleted.
            None => self.floor = self.floor.max(slot.record.version),
        }
    }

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
        let place = match self.free.pop() {
            Some(place) => {
                self.slots[place as usize] = slot;
                place
            }
            None => {
                self.slots.push(slot);
                // A slot takes more than 64 bytes: there is no memory for as many as 32 bits can count.
                u32::try_from(self.slots.len() - 1).unwrap_or(NONE)
            }
        };
        self.places.insert(key, place);
        self.link_newest(place);
    }

    fn remove(&mut self, place: u32) -> Option<Slot> {
        self.slot(place)?;
        self.unlink(place);
        let slot = self.slots.get_mut(place as usize)?.take()?;
        self.free.push(place);
        self.places.remove(&slot.key);
        self.bytes -= slot.size();
        self.values -= usize::from(slot.record.value.is_some());
        Some(slot)
    }

    fn slot(&self, place: u32) -> Option<&Slot> {
        self.slots.get(place as usize)?.as_ref()
    }

    fn slot_mut(&mut self, place: u32) -> Option<&mut Slot> {
        self.slots.get_mut(place as usize)?.as_mut()
    }

    fn unlink(&mut self, place: u32) {
        let Some((newer, older)) = self.slot(place).map(|slot| (slot.newer, slot.older)) else {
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

    fn link_newest(&mut self, place: u32) {
        let older = core::mem::replace(&mut self.newest, place);
        if let Some(slot) = self.slot_mut(place) {
            (slot.newer, slot.older) = (NONE, older);
        }
        match self.slot_mut(older) {
            Some(slot) => slot.newer = place,
            None => self.oldest = place,
        }
    }
}

#[cfg(test)]
mod tests;
