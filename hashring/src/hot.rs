//! Hot-key detection with Space-Saving (heavy hitters), and spreading a hot key over several nodes.
//!
//! A placement balances keys, not requests. A hot key is served by one node, and adding nodes does
//! not help. Finding it with one counter per key takes too much memory, and counting only the first
//! keys misses one that becomes hot later.
//!
//! [`HotKeys`] has `N` counters. A key without a counter takes over the smallest one and continues
//! from its count, which is recorded as the possible error `[Metwally05 §3]`. So counts never
//! underestimate, and a key with more than 1/`N` of all requests always has a counter. The counters
//! are kept sorted, and a counter's index in that order is its *rank*. To preserve the order, an
//! increment first swaps the counter with the first one of the same count. Each tracked key stays
//! in a fixed *slot*, which is found through a hash table with chaining.
//!
//! A hot key is then served by the first [`width`](HotKeys::width) nodes of its
//! [preference list](crate::replicas::Candidates::preferred). Writes go to all of them, and a read
//! goes to the one that [`reader`] chooses. Increasing the width only adds nodes to those that
//! already serve the key.
//!
//! # Bounds
//!
//! Each counter takes 36 bytes. Counting a request takes a hash table lookup and a binary search.
//! An attacker who chooses keys whose hashes collide in their low half can make it take `N` steps,
//! which a keyed hash prevents.
//!
//! # Limits
//!
//! The caller must copy a hot key to its additional nodes, and only then announce its new width to
//! clients. The counts of several machines cannot be merged.

mod spread;

pub use spread::reader;

use crate::Key;
use crate::bits::{halves, uniform_below};

/// The slot number that ends a hash chain. It is never a valid index.
const NO_SLOT: u16 = u16::MAX;

/// Tracks the most requested keys with `N` counters. `N` is 1 to 65,535, and typically 8 to 256.
///
/// Count requests where they are routed, so that those for all nodes are seen. Call
/// [`fade`](Self::fade) periodically, for example every ten seconds, so that old traffic stops
/// counting.
///
/// ```
/// use hashring::{Key, hot::HotKeys};
///
/// let mut requests = HotKeys::<8>::new();
/// for number in 0..100 {
///     requests.count(Key::number(number));
///     requests.count(Key::of(b"the news"));
/// }
/// let hottest = requests.top().next().unwrap();
/// assert_eq!(hottest.key, Key::of(b"the news"));
/// assert!(hottest.requests_min <= 100 && 100 <= hottest.requests_max);
///
/// // One key has half of all requests, the share of five nodes out of ten, so eight serve it.
/// assert_eq!(requests.width(hottest.key, 10, 1), 8);
/// ```
#[doc(alias("SpaceSaving", "heavy hitters", "TopK"))]
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HotKeys<const N: usize> {
    /// The tracked keys. Each keeps its slot until another key takes it over.
    slots: [Slot; N],
    /// The first slot of each hash chain.
    chain_heads: [u16; N],
    /// The counts in descending order, with 0 for unused slots.
    counts: [u64; N],
    /// The slot of each count.
    slot_by_rank: [u16; N],
    /// The first rank that has the smallest count. Its slot is the next to be taken over.
    first_smallest: usize,
    /// The sum of all counts.
    total: u64,
}

/// A tracked key. Its count is stored separately, in the sorted `HotKeys::counts`.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Slot {
    key: Key,
    /// The part of the count that may belong to other keys.
    error: u64,
    /// The index of this key's count in `counts`.
    rank: u16,
    /// The next slot of the same chain.
    next: u16,
}

/// A key and the bounds on its number of requests.
///
/// After a [`fade`](HotKeys::fade), the bounds hold for the halved number, rounded either way.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HotKey {
    /// The key.
    pub key: Key,
    /// A lower bound on its requests.
    pub requests_min: u64,
    /// An upper bound on its requests.
    pub requests_max: u64,
}

impl<const N: usize> HotKeys<N> {
    /// Creates a tracker that has counted nothing.
    #[must_use]
    pub const fn new() -> Self {
        const {
            assert!(
                0 < N && N <= NO_SLOT as usize,
                "there are 1 to 65,535 counters"
            )
        };
        let empty = Slot {
            key: Key::new(0),
            error: 0,
            rank: 0,
            next: NO_SLOT,
        };
        let mut slots = [empty; N];
        let mut slot_by_rank = [0; N];

        // Give slot `i` the rank `i`. A `const fn` cannot use iterators.
        let mut slots_left = slots.as_mut_slice();
        let mut entries_left = slot_by_rank.as_mut_slice();
        let mut rank = 0;
        while let (Some((slot, later_slots)), Some((entry, later_entries))) =
            (slots_left.split_first_mut(), entries_left.split_first_mut())
        {
            slot.rank = rank;
            *entry = rank;
            rank += 1;
            slots_left = later_slots;
            entries_left = later_entries;
        }

        Self {
            slots,
            chain_heads: [NO_SLOT; N],
            counts: [0; N],
            slot_by_rank,
            first_smallest: 0,
            total: 0,
        }
    }

    /// Counts a request for `key`.
    pub fn count(&mut self, key: Key) {
        let slot = match self.find(key) {
            Some((slot, _)) => slot,
            None => self.take_over(key),
        };
        self.increment(slot);
        self.total = self.total.saturating_add(1);
    }

    /// The tracked keys, in descending order of [`requests_max`](HotKey::requests_max).
    ///
    /// They include every key with more than [`total`](Self::total) / `N` requests. A key is
    /// certain to be in the top `k` if its `requests_min` is at least the `requests_max` of key
    /// `k + 1` `[Metwally05]`.
    pub fn top(&self) -> impl Iterator<Item = HotKey> {
        let counted = self.counts.iter().take_while(|count| **count > 0);
        let slots = self.slot_by_rank.iter();
        counted.zip(slots).filter_map(|(count, slot)| {
            let slot = self.slots.get(usize::from(*slot))?;
            Some(slot.hot_key(*count))
        })
    }

    /// The bounds on the requests for `key`, even if it is not tracked.
    #[must_use]
    pub fn requests(&self, key: Key) -> HotKey {
        let counted = self.find(key).and_then(|(_, slot)| {
            let count = self.counts.get(usize::from(slot.rank))?;
            Some(slot.hot_key(*count))
        });
        // A key without a counter has had at most as many requests as the smallest count.
        counted.unwrap_or(HotKey {
            key,
            requests_min: 0,
            requests_max: self.counts.last().copied().unwrap_or(0),
        })
    }

    /// The number of requests counted. A [`fade`](Self::fade) halves it, but rounds each of the `N`
    /// counts up.
    #[inline]
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// Halves all counts, so that old requests weigh less. It takes `N` steps.
    pub fn fade(&mut self) {
        self.total = 0;
        for (count, slot) in self.counts.iter_mut().zip(&self.slot_by_rank) {
            if let Some(slot) = self.slots.get_mut(usize::from(*slot)) {
                // Round the upper bound up and the lower one down. The counts stay sorted.
                let lower_bound = count.saturating_sub(slot.error) / 2;
                *count = count.div_ceil(2);
                slot.error = count.saturating_sub(lower_bound);
            }
            self.total = self.total.saturating_add(*count);
        }
        self.find_smallest();
    }

    /// Returns the index and the contents of the slot of `key`, or `None` if it is not tracked.
    #[inline]
    fn find(&self, key: Key) -> Option<(u16, &Slot)> {
        let mut slot_index = *self.chain_heads.get(chain::<N>(key))?;
        while let Some(slot) = self.slots.get(usize::from(slot_index)) {
            if slot.key == key {
                return Some((slot_index, slot));
            }
            slot_index = slot.next;
        }
        None
    }

    /// Reassigns the slot with the smallest count to `key`, with that count as its error. Returns
    /// the slot's index.
    fn take_over(&mut self, key: Key) -> u16 {
        let slot_index = self
            .slot_by_rank
            .get(self.first_smallest)
            .copied()
            .unwrap_or(NO_SLOT);
        let count = self.counts.last().copied().unwrap_or(0);
        // A slot with a count of 0 has never been used, so it is in no chain.
        if count > 0 {
            self.unlink(slot_index);
        }

        // Put the slot at the head of the new key's chain.
        let chain = self.chain_heads.get_mut(chain::<N>(key));
        if let (Some(slot), Some(first)) = (self.slots.get_mut(usize::from(slot_index)), chain) {
            slot.key = key;
            slot.error = count;
            slot.next = *first;
            *first = slot_index;
        }
        slot_index
    }

    /// Removes a slot from its hash chain.
    fn unlink(&mut self, slot_index: u16) {
        let Some(&Slot { key, next, .. }) = self.slots.get(usize::from(slot_index)) else {
            return;
        };
        let Some(first) = self.chain_heads.get_mut(chain::<N>(key)) else {
            return;
        };

        let mut current = *first;
        if current == slot_index {
            *first = next;
            return;
        }
        while let Some(slot) = self.slots.get_mut(usize::from(current)) {
            current = slot.next;
            if current == slot_index {
                slot.next = next;
                return;
            }
        }
    }

    /// Increments a slot's count, after swapping it with the first slot of the same count.
    fn increment(&mut self, slot_index: u16) {
        let Some(rank) = self
            .slots
            .get(usize::from(slot_index))
            .map(|slot| slot.rank)
        else {
            return;
        };

        // Of equal counts, only the first can grow without breaking the descending order.
        let first = match usize::from(rank) {
            rank if rank >= self.first_smallest => self.first_smallest,
            rank => self.first_of_count(rank),
        };
        if let Some(count) = self.counts.get_mut(first) {
            *count = count.saturating_add(1);
        }
        if first < usize::from(rank) {
            self.swap(slot_index, rank, first);
        }

        // If one of the smallest counts has grown, the others now start one rank later. If there
        // are no others, a higher count has become the smallest.
        if first == self.first_smallest {
            self.first_smallest += 1;
            if self.first_smallest == N {
                self.find_smallest();
            }
        }
    }

    /// The first rank with the same count as `rank`. That is usually `rank` itself, especially for
    /// the hottest keys.
    fn first_of_count(&self, rank: usize) -> usize {
        let counts = self.counts.get(..=rank).and_then(<[u64]>::split_last);
        match counts {
            Some((count, larger)) if larger.last() == Some(count) => {
                larger.partition_point(|other| other > count)
            }
            _ => rank,
        }
    }

    /// Recomputes `first_smallest`.
    fn find_smallest(&mut self) {
        self.first_smallest = self.first_of_count(N - 1);
    }

    /// Swaps the slot `slot_index`, which has the rank `rank`, with the slot at the rank `first`.
    fn swap(&mut self, slot_index: u16, rank: u16, first: usize) {
        let Some(entry) = self.slot_by_rank.get_mut(first) else {
            return;
        };
        let other = core::mem::replace(entry, slot_index);
        if let Some(entry) = self.slot_by_rank.get_mut(usize::from(rank)) {
            *entry = other;
        }

        // The other slot's old rank equals `first`, and is already a `u16`.
        let other_rank = self
            .slots
            .get_mut(usize::from(other))
            .map(|slot| core::mem::replace(&mut slot.rank, rank));
        if let (Some(other_rank), Some(slot)) =
            (other_rank, self.slots.get_mut(usize::from(slot_index)))
        {
            slot.rank = other_rank;
        }
    }
}

impl<const N: usize> Default for HotKeys<N> {
    fn default() -> Self {
        Self::new()
    }
}

impl Slot {
    /// Returns this slot's key and the bounds on its requests, given its count.
    const fn hot_key(&self, count: u64) -> HotKey {
        HotKey {
            key: self.key,
            requests_min: count.saturating_sub(self.error),
            requests_max: count,
        }
    }
}

/// The hash chain of a key, below `N`. It uses the low half of the hash, because the high half
/// chooses the owner and so may be similar for all keys that one node sees.
#[inline]
fn chain<const N: usize>(key: Key) -> usize {
    let (_, lower) = halves(key.hash());
    let chain_count = u32::try_from(N).unwrap_or(u32::MAX);
    usize::try_from(uniform_below(chain_count, lower)).unwrap_or(0)
}
