//! Range sharding: ranges of ordered keys that can be split and merged.
//!
//! Hashing spreads keys evenly but scatters adjacent ones, so a range scan must query every node.
//! Keys that are stored in order can be scanned, but good split points cannot be known in advance.
//! So the boundaries are data: a map from ranges to owners that changes as ranges grow and shrink,
//! and of which clients may have stale copies.
//!
//! [`Shards`] starts with one shard for all keys. A [split](Shards::split) adds a boundary and a
//! [merge](Shards::merge) removes one, so there are never gaps or overlaps.
//!
//! Every shard has a generation, which each change to it increases. So for a given key, an equal
//! generation means the same range and owner. A client sends its generation with each request, and
//! the owner rejects stale ones. A change also names the generation that it expects, so a duplicate
//! or late change has no effect.
//!
//! # Bounds
//!
//! The map holds `N` boundaries, each with an owner and a generation. A lookup is a binary search,
//! and a split or merge shifts the later boundaries by one.
//!
//! # Limits
//!
//! It neither moves data nor agrees on changes, so make changes on one node or apply them from a
//! replicated log. It does not decide when to split. Split above some size, and merge two shards
//! only if together they are below half of that, so that they do not oscillate. Monotonic keys,
//! such as timestamps, all go to the last shard, so prefix them with something else.

mod change;
mod restore;

use core::borrow::Borrow;
use core::ops::{Bound, RangeBounds};

use heapless::Vec;

pub use change::RefusedChange;
pub use restore::NotWhole;

/// A map from key ranges to owners, with up to `N` boundaries.
///
/// `K` is any ordered type, such as `u64`, `[u8; 16]` or `heapless::String<32>`. Lookups also take
/// its borrowed forms, such as `&str`. `I` is an owner: a node, a replicated group or an array of
/// nodes.
///
/// ```
/// use hashring::shards::{RefusedChange, Shards};
///
/// // Node 1 has everything, then node 2 gets all keys from 1000 on.
/// let mut shards = Shards::<u64, u16, 15>::new(1);
/// let cached = shards.shard(&1234).cloned();
/// shards.split(1000, cached.generation)?;
/// shards.assign(&1000, 2, shards.shard(&1000).generation)?;
/// assert_eq!((*shards.owner(&999), *shards.owner(&1000)), (1, 2));
///
/// // A stale client sees another generation, and a repeated change is rejected.
/// let generation = shards.shard(&1234).generation;
/// assert_ne!(generation, cached.generation);
/// assert_eq!(shards.split(1000, cached.generation), Err(RefusedChange::Stale { generation }));
/// # Ok::<(), RefusedChange<u16>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Shards<K, I, const N: usize> {
    /// The shard of the lowest keys, which always exists.
    first: Ownership<I>,
    /// The other shards, sorted by their first key.
    others: Vec<(K, Ownership<I>), N>,
}

/// A shard's state apart from its range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Ownership<I> {
    owner: I,
    generation: u64,
}

/// A range of keys and its owner.
///
/// The map returns it with borrowed keys. Use [`cloned`](Shard::cloned) to keep or send it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Shard<K, I> {
    /// The inclusive start, or `None` if it is unbounded.
    pub start: Option<K>,
    /// The exclusive end, or `None` if it is unbounded.
    pub end: Option<K>,
    /// The owner.
    pub owner: I,
    /// Grows with every change of the range or of the owner.
    pub generation: u64,
}

impl<K: Ord, I, const N: usize> Shards<K, I, N> {
    /// A single shard of generation 0, in which `owner` has all keys.
    #[must_use]
    pub const fn new(owner: I) -> Self {
        Self {
            first: Ownership {
                owner,
                generation: 0,
            },
            others: Vec::new(),
        }
    }

    /// The owner of `key`.
    #[inline]
    #[must_use]
    pub fn owner<Q: Ord + ?Sized>(&self, key: &Q) -> &I
    where
        K: Borrow<Q>,
    {
        &self.ownership(self.index(key)).owner
    }

    /// The shard that `key` belongs to.
    #[must_use]
    pub fn shard<Q: Ord + ?Sized>(&self, key: &Q) -> Shard<&K, &I>
    where
        K: Borrow<Q>,
    {
        self.shard_at(self.index(key))
    }

    /// All shards in key order. There is at least one.
    pub fn iter(&self) -> impl Iterator<Item = Shard<&K, &I>> {
        (0..=self.others.len()).map(|index| self.shard_at(index))
    }

    /// The shards that overlap `range`, in key order. There are none if the range is empty.
    pub fn overlapping<Q: Ord + ?Sized>(
        &self,
        range: impl RangeBounds<Q>,
    ) -> impl Iterator<Item = Shard<&K, &I>>
    where
        K: Borrow<Q>,
    {
        let (start, end) = (range.start_bound(), range.end_bound());

        // The indexes of the first and the last shard that overlap the range.
        let from = match start {
            Bound::Included(key) | Bound::Excluded(key) => self.index(key),
            Bound::Unbounded => 0,
        };
        let to = match end {
            Bound::Included(key) => self.index(key),
            // A shard that starts exactly at an excluded end does not overlap.
            Bound::Excluded(key) => self
                .others
                .partition_point(|(start, _)| start.borrow() < key),
            Bound::Unbounded => self.others.len(),
        };

        let count = if is_empty(start, end) {
            0
        } else {
            (to + 1).saturating_sub(from)
        };
        (from..).take(count).map(|index| self.shard_at(index))
    }

    /// The index of the key's shard, which is the number of boundaries at or below `key`.
    #[inline]
    fn index<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.others
            .partition_point(|(start, _)| start.borrow() <= key)
    }

    /// The state of the shard with this index. Shard 0 is `first`, so `others` starts at shard 1.
    #[inline]
    fn ownership(&self, index: usize) -> &Ownership<I> {
        let entry = index
            .checked_sub(1)
            .and_then(|index| self.others.get(index));
        entry.map_or(&self.first, |(_, ownership)| ownership)
    }

    fn ownership_mut(&mut self, index: usize) -> &mut Ownership<I> {
        let entry = index
            .checked_sub(1)
            .and_then(|index| self.others.get_mut(index));
        entry.map_or(&mut self.first, |(_, ownership)| ownership)
    }

    /// Returns the shard with this index. Its range lies between the boundaries before and after
    /// it.
    fn shard_at(&self, index: usize) -> Shard<&K, &I> {
        let boundary = |index: usize| self.others.get(index).map(|(start, _)| start);
        let ownership = self.ownership(index);
        Shard {
            start: index.checked_sub(1).and_then(boundary),
            end: boundary(index),
            owner: &ownership.owner,
            generation: ownership.generation,
        }
    }
}

impl<K: Clone, I: Clone> Shard<&K, &I> {
    /// A copy with owned keys and owner.
    #[must_use]
    pub fn cloned(&self) -> Shard<K, I> {
        Shard {
            start: self.start.cloned(),
            end: self.end.cloned(),
            owner: self.owner.clone(),
            generation: self.generation,
        }
    }
}

/// Whether no key can lie between the bounds.
fn is_empty<Q: Ord + ?Sized>(start: Bound<&Q>, end: Bound<&Q>) -> bool {
    match (start, end) {
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (
            Bound::Included(start) | Bound::Excluded(start),
            Bound::Included(end) | Bound::Excluded(end),
        ) => start >= end,
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
    }
}
