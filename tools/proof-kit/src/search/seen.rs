//! The model checker's visited set: 64-bit fingerprints of states, in open-addressing hash tables.
//! It can also keep each state's *parent*, the state from which it was first reached, so that a
//! counterexample can be rebuilt.
//!
//! Two states with one fingerprint count as one, so a search can miss states: with `n` of them the
//! chance that it missed any is about `n² / 2^65` (hash compaction, `[Stern95]`). A second run with
//! another seed has other collisions.
//!
//! A single table that doubles needs three times its memory while it grows, and is half empty
//! afterwards. So the set is split into many small tables by the first bits of the hash. Each grows
//! independently by a quarter. The load factor is at most 4/5 and, in large tables, at least 2/3,
//! so a state costs 10 to 12.5 bytes (twice that with parents).

use crate::search::space::mix;

/// The number of tables.
const SEGMENTS: usize = 1 << SEGMENT_BITS;
/// The number of top bits of a hash that select its table.
const SEGMENT_BITS: u32 = 8;
/// The initial number of slots in a table.
const SLOTS_MIN: usize = 16;

/// A set of fingerprints.
pub(super) struct Seen {
    segments: Vec<Segment>,
    len: usize,
    /// The number of slots in all tables.
    slots: usize,
}

/// One of the tables, with linear probing.
struct Segment {
    /// Zero marks an empty slot.
    slots: Vec<u64>,
    /// The fingerprint of each state's predecessor. Empty if parents are not kept.
    parents: Vec<u64>,
    len: usize,
}

impl Seen {
    pub(super) fn new(keeps_parents: bool) -> Self {
        let segment = || Segment {
            slots: vec![0; SLOTS_MIN],
            parents: vec![0; if keeps_parents { SLOTS_MIN } else { 0 }],
            len: 0,
        };
        Seen {
            segments: (0..SEGMENTS).map(|_| segment()).collect(),
            len: 0,
            slots: SEGMENTS * SLOTS_MIN,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The memory that the tables take, in bytes: 8 for each slot, and 8 more for its parent.
    pub(super) fn bytes(&self) -> u64 {
        let has_parents = !self.segments[0].parents.is_empty();
        self.slots as u64 * if has_parents { 16 } else { 8 }
    }

    /// Whether a fingerprint is in its *home* slot, where probing for it starts. This can give a
    /// false negative, but it is a single independent load, so the CPU can overlap many.
    #[inline]
    pub(super) fn has_at_home(&self, fingerprint: u64) -> bool {
        let mixed = mix(fingerprint);
        let slots = &self.segments[segment(mixed)].slots;
        slots[home(mixed, slots.len())] == fingerprint
    }

    /// Adds a fingerprint, and returns whether it is new.
    #[inline]
    pub(super) fn insert(&mut self, fingerprint: u64, parent: u64) -> bool {
        // Zero marks an empty slot, so that fingerprint is stored as 1.
        let fingerprint = fingerprint.max(1);
        let mixed = mix(fingerprint);
        let segment = &mut self.segments[segment(mixed)];
        let mut slot = find(&segment.slots, fingerprint, mixed);
        if segment.slots[slot] == fingerprint {
            return false;
        }

        // Probe sequences get long above a load factor of 4/5.
        if segment.len * 5 >= segment.slots.len() * 4 {
            self.slots += segment.grow();
            slot = find(&segment.slots, fingerprint, mixed);
        }

        segment.slots[slot] = fingerprint;
        if let Some(known) = segment.parents.get_mut(slot) {
            *known = parent;
        }
        segment.len += 1;
        self.len += 1;
        true
    }

    /// The fingerprint of the state from which a state was first reached, if parents are kept.
    pub(super) fn parent(&self, fingerprint: u64) -> Option<u64> {
        let fingerprint = fingerprint.max(1);
        let mixed = mix(fingerprint);
        let segment = &self.segments[segment(mixed)];
        let slot = find(&segment.slots, fingerprint, mixed);
        let is_known = segment.slots[slot] != 0;
        segment.parents.get(slot).copied().filter(|_| is_known)
    }
}

impl Segment {
    /// Doubles a small table, or grows a large one by a quarter. Returns the slots added.
    #[cold]
    fn grow(&mut self) -> usize {
        let len = self.slots.len();
        let added = if len < 1 << 12 { len } else { len / 4 };
        let old = std::mem::replace(&mut self.slots, vec![0; len + added]);
        let old_parents = std::mem::take(&mut self.parents);
        if !old_parents.is_empty() {
            self.parents = vec![0; len + added];
        }

        for (from, fingerprint) in old.into_iter().enumerate() {
            if fingerprint == 0 {
                continue;
            }
            let to = find(&self.slots, fingerprint, mix(fingerprint));
            self.slots[to] = fingerprint;
            if let Some(parent) = self.parents.get_mut(to) {
                *parent = old_parents[from];
            }
        }
        added
    }
}

/// The index of a fingerprint's table: the top bits of its hash.
#[inline]
fn segment(mixed: u64) -> usize {
    (mixed >> (64 - SEGMENT_BITS)) as usize
}

/// A fingerprint's home slot: the low 32 bits of its hash, scaled to the table's size.
#[inline]
fn home(mixed: u64, slots: usize) -> usize {
    (((mixed & 0xffff_ffff) * slots as u64) >> 32) as usize
}

/// The slot that holds a fingerprint, or the empty one where it would go.
#[inline]
fn find(slots: &[u64], fingerprint: u64, mixed: u64) -> usize {
    let mut slot = home(mixed, slots.len());
    while slots[slot] != 0 && slots[slot] != fingerprint {
        slot += 1;
        if slot == slots.len() {
            slot = 0;
        }
    }
    slot
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fingerprints_and_parents_survive_growth() {
        let mut seen = Seen::new(true);
        for n in 1..200_000_u64 {
            assert!(seen.insert(mix(n), mix(n - 1)));
            assert!(!seen.insert(mix(n), 0));
        }
        assert_eq!(seen.len(), 199_999);
        for n in 1..200_000_u64 {
            assert_eq!(seen.parent(mix(n)), Some(mix(n - 1)));
        }
        assert_eq!(seen.parent(mix(200_000)), None);
    }

    #[test]
    fn a_state_costs_less_than_13_bytes() {
        let mut seen = Seen::new(false);
        for n in 1..3_000_000_u64 {
            seen.insert(mix(n), 0);
        }
        assert!(seen.bytes() < 13 * seen.len() as u64, "{}", seen.bytes());
    }
}
