//! An open-addressing hash map from 64-bit keys to small numbers, for lookups at every step.
//!
//! The model checker uses it to find the id of a state from its fingerprint, and to memoise
//! transitions. Hashing a key costs one [`mix`], and entries are never removed.

use crate::search::space::mix;

/// A map from `u64` to `u32`. `u64::MAX` is not a valid key.
#[derive(Clone, Debug)]
pub struct Table {
    /// Pairs of a key and its value. The length is a power of two.
    slots: Vec<(u64, u32)>,
    /// The number of occupied slots.
    len: usize,
}

impl Default for Table {
    fn default() -> Self {
        Table {
            slots: vec![(Table::NO_KEY, 0); 1024],
            len: 0,
        }
    }
}

impl Table {
    /// Marks an empty slot.
    const NO_KEY: u64 = u64::MAX;

    /// The value of a key, or `None` if it was never inserted.
    #[inline]
    pub fn get(&self, key: u64) -> Option<u32> {
        let (found, value) = self.slots[self.slot(key)];
        (found == key).then_some(value)
    }

    /// Inserts or replaces the value of a key.
    pub fn insert(&mut self, key: u64, value: u32) {
        // Double the table at a load factor of 3/4. Its size stays a power of two.
        if self.len * 4 >= self.slots.len() * 3 {
            let slots = vec![(Table::NO_KEY, 0); self.slots.len() * 2];
            for (key, value) in std::mem::replace(&mut self.slots, slots) {
                if key != Table::NO_KEY {
                    let slot = self.slot(key);
                    self.slots[slot] = (key, value);
                }
            }
        }

        let slot = self.slot(key);
        self.len += usize::from(self.slots[slot].0 == Table::NO_KEY);
        self.slots[slot] = (key, value);
    }

    /// The slot that holds a key, or the empty one where it would go (linear probing).
    #[inline]
    fn slot(&self, key: u64) -> usize {
        let mask = self.slots.len() - 1;
        let mut slot = mix(key) as usize & mask;
        while self.slots[slot].0 != Table::NO_KEY && self.slots[slot].0 != key {
            slot = (slot + 1) & mask;
        }
        slot
    }
}
