//! Hot-key detection with Space-Saving (heavy hitters), and spreading a hot key over several nodes.
//!
//! # The problem
//!
//! A placement gives every node its share of the keys, not of the requests. One key that everybody asks for is served by one
//! node, and adding nodes does not help. To help, the key must be known first; but a counter for every key takes more memory
//! than there is, and a counter for the keys seen first misses the one that gets hot later.
//!
//! # The idea
//!
//! [`HotKeys`] has `N` counters. A key that has none takes over the smallest, with the count that stands there as its possible
//! error `[Metwally05 §3]`. So no count is ever too small, and a key with more than an `N`-th of all requests cannot be missing,
//! whatever the others do. The counters are kept in order: raising one swaps it with the first of the same count.
//!
//! A hot key is then served by several nodes: the first [`width`](HotKeys::width) of its
//! [preference list](crate::replicas::Candidates::preferred). Writes go to all of them, a read to one, which is
//! [`reader`]. Who knows the width knows the nodes, and a wider list begins with the nodes of the narrower one.
//!
//! # Bounds
//!
//! Memory: 36 bytes for each counter. Time: a look-up in a table and a binary search, whatever the keys; should strangers
//! choose keys whose hashes agree in their lower half, `N` steps. Take a keyed hash against that.
//!
//! # What it does not do
//!
//! It does not tell the others the width of a key, nor fill the nodes that are new to it: fill them first, then announce the
//! width. Counts of several machines cannot be added up here.

mod spread;

pub use spread::reader;

use crate::Key;
use crate::bits::{halves, part};

/// No slot: beyond all that there can be.
const NONE: u16 = u16::MAX;

/// The keys that are asked for most, with `N` counters: 1 to 65,535; 8 to 256 are usual.
///
/// Count where the requests for all nodes come by, which is where they are routed. Call [`fade`](Self::fade) at a steady pace,
/// say every ten seconds, so that what was hot yesterday is not hot for ever.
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
/// // Half of all requests are for one key. That is the work of five nodes out of ten, and eight share it.
/// assert_eq!(requests.width(hottest.key, 10, 1), 8);
/// ```
#[doc(alias("SpaceSaving", "heavy hitters", "TopK"))]
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HotKeys<const N: usize> {
    /// The keys, each in a slot that it keeps until another key takes it over.
    slots: [Slot; N],
    /// For each remainder of a hash the first slot of its chain.
    chains: [u16; N],
    /// The counts from the largest to the smallest; 0 where no key is.
    counts: [u64; N],
    /// The slot that each of the counts belongs to.
    ranked: [u16; N],
    /// The first rank with the smallest count: the next to be taken over, and where a raise among the smallest goes.
    smallest: usize,
    /// The sum of all counts.
    total: u64,
}

#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Slot {
    key: Key,
    /// How many requests of the count were perhaps not for this key.
    error: u64,
    /// Where in the order of counts its own is.
    rank: u16,
    /// The next slot of the same chain.
    next: u16,
}

/// A key and how many requests there were for it.
///
/// After a [fading](HotKeys::fade) this is about the halved number, whether a half is rounded up or down.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct HotKey {
    /// Which key.
    pub key: Key,
    /// There were at least so many requests.
    pub requests_min: u64,
    /// There were at most so many requests.
    pub requests_max: u64,
}

impl<const N: usize> HotKeys<N> {
    /// Nothing counted yet.
    #[must_use]
    pub const fn new() -> Self {
        const {
            assert!(
                0 < N && N <= NONE as usize,
                "there are 1 to 65,535 counters"
            )
        };
        let empty = Slot {
            key: Key::new(0),
            error: 0,
            rank: 0,
            next: NONE,
        };
        let mut slots = [empty; N];
        let mut ranked = [0; N];
        let (mut rest, mut order) = (slots.as_mut_slice(), ranked.as_mut_slice());
        let mut rank = 0;
        while let (Some((slot, slots)), Some((place, places))) =
            (rest.split_first_mut(), order.split_first_mut())
        {
            slot.rank = rank;
            *place = rank;
            rank += 1;
            (rest, order) = (slots, places);
        }
        Self {
            slots,
            chains: [NONE; N],
            counts: [0; N],
            ranked,
            smallest: 0,
            total: 0,
        }
    }

    /// Counts a request for `key`.
    pub fn count(&mut self, key: Key) {
        let slot = match self.find(key) {
            Some((slot, _)) => slot,
            None => self.take_over(key),
        };
        self.raise(slot);
        self.total = self.total.saturating_add(1);
    }

    /// The keys that have a counter, by [`requests_max`](HotKey::requests_max) from the largest to the smallest.
    ///
    /// Every key with more than [`total`](Self::total) / `N` requests is among them. A key surely belongs to the first `k` if
    /// its `requests_min` is no less than the `requests_max` of the one after these `[Metwally05]`.
    pub fn top(&self) -> impl Iterator<Item = HotKey> {
        let counted = self.counts.iter().take_while(|count| **count > 0);
        let slots = self.ranked.iter();
        counted.zip(slots).filter_map(|(count, slot)| {
            let slot = self.slots.get(usize::from(*slot))?;
            Some(slot.with(*count))
        })
    }

    /// How many requests there were for `key`, also if it has no counter.
    #[must_use]
    pub fn requests(&self, key: Key) -> HotKey {
        let counted = self.find(key).and_then(|(_, slot)| {
            let count = self.counts.get(usize::from(slot.rank))?;
            Some(slot.with(*count))
        });
        counted.unwrap_or(HotKey {
            key,
            requests_min: 0,
            requests_max: self.counts.last().copied().unwrap_or(0),
        })
    }

    /// How many requests were counted. After a [fading](Self::fade) half as many, and up to `N` more.
    #[inline]
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.total
    }

    /// Halves all counts, so that what is long past weighs little. Takes `N` steps.
    pub fn fade(&mut self) {
        self.total = 0;
        for (count, slot) in self.counts.iter_mut().zip(&self.ranked) {
            if let Some(slot) = self.slots.get_mut(usize::from(*slot)) {
                // The upper bound is rounded up and the lower one down. The order stays.
                let least = count.saturating_sub(slot.error) / 2;
                *count = count.div_ceil(2);
                slot.error = count.saturating_sub(least);
            }
            self.total = self.total.saturating_add(*count);
        }
        self.find_smallest();
    }

    /// The slot of a key that has one.
    #[inline]
    fn find(&self, key: Key) -> Option<(u16, &Slot)> {
        let mut number = *self.chains.get(chain::<N>(key))?;
        while let Some(slot) = self.slots.get(usize::from(number)) {
            if slot.key == key {
                return Some((number, slot));
            }
            number = slot.next;
        }
        None
    }

    /// Gives the slot with the smallest count to `key`, with this count as the error.
    fn take_over(&mut self, key: Key) -> u16 {
        let number = self.ranked.get(self.smallest).copied().unwrap_or(NONE);
        let count = self.counts.last().copied().unwrap_or(0);
        if count > 0 {
            self.unlink(number);
        }
        let chain = self.chains.get_mut(chain::<N>(key));
        if let (Some(slot), Some(first)) = (self.slots.get_mut(usize::from(number)), chain) {
            slot.key = key;
            slot.error = count;
            slot.next = *first;
            *first = number;
        }
        number
    }

    /// Takes a slot out of its chain.
    fn unlink(&mut self, number: u16) {
        let Some(&Slot { key, next, .. }) = self.slots.get(usize::from(number)) else {
            return;
        };
        let Some(first) = self.chains.get_mut(chain::<N>(key)) else {
            return;
        };
        let mut at = *first;
        if at == number {
            *first = next;
            return;
        }
        while let Some(slot) = self.slots.get_mut(usize::from(at)) {
            at = slot.next;
            if at == number {
                slot.next = next;
                return;
            }
        }
    }

    /// Adds 1 to the count of a slot, which first changes places with the first of the same count.
    fn raise(&mut self, number: u16) {
        let Some(rank) = self.slots.get(usize::from(number)).map(|slot| slot.rank) else {
            return;
        };
        let first = match usize::from(rank) {
            rank if rank >= self.smallest => self.smallest,
            rank => self.first_of_count(rank),
        };
        if let Some(count) = self.counts.get_mut(first) {
            *count = count.saturating_add(1);
        }
        if first < usize::from(rank) {
            self.swap(number, rank, first);
        }
        if first == self.smallest {
            self.smallest += 1;
            if self.smallest == N {
                self.find_smallest();
            }
        }
    }

    /// The first rank with the count that stands at `rank`. Mostly, and always among the hottest keys, it is this one.
    fn first_of_count(&self, rank: usize) -> usize {
        let counts = self.counts.get(..=rank).and_then(<[u64]>::split_last);
        match counts {
            Some((count, larger)) if larger.last() == Some(count) => {
                larger.partition_point(|other| other > count)
            }
            _ => rank,
        }
    }

    fn find_smallest(&mut self) {
        self.smallest = self.first_of_count(N - 1);
    }

    /// Lets the slot `number`, which has the rank `rank`, change ranks with the one at `first`.
    fn swap(&mut self, number: u16, rank: u16, first: usize) {
        let Some(place) = self.ranked.get_mut(first) else {
            return;
        };
        let other = core::mem::replace(place, number);
        if let Some(place) = self.ranked.get_mut(usize::from(rank)) {
            *place = other;
        }
        let first = self
            .slots
            .get_mut(usize::from(other))
            .map(|slot| core::mem::replace(&mut slot.rank, rank));
        if let (Some(first), Some(slot)) = (first, self.slots.get_mut(usize::from(number))) {
            slot.rank = first;
        }
    }
}

impl<const N: usize> Default for HotKeys<N> {
    fn default() -> Self {
        Self::new()
    }
}

impl Slot {
    const fn with(&self, count: u64) -> HotKey {
        HotKey {
            key: self.key,
            requests_min: count.saturating_sub(self.error),
            requests_max: count,
        }
    }
}

/// The chain of a key, below `N`. From the lower half of the hash: the upper half decides who serves the key, and so may be
/// alike in all keys that come by here.
#[inline]
fn chain<const N: usize>(key: Key) -> usize {
    let (_, lower) = halves(key.hash());
    let chains = u32::try_from(N).unwrap_or(u32::MAX);
    usize::try_from(part(chains, lower)).unwrap_or(0)
}
