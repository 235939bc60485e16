//! Range sharding: ranges of ordered keys that can be split and merged.
//!
//! # The problem
//!
//! Hashed keys are spread evenly, but neighbours end up on different nodes: to read all orders of one day every node has to
//! be asked. Keys kept in their own order can be scanned, but no rule says beforehand where to divide them, since nobody knows
//! which parts will grow. So the borders are data: a map from ranges to owners, which is changed as the ranges grow and
//! shrink, and of which clients have old copies.
//!
//! # The idea
//!
//! [`Shards`] begins with one shard for all keys. A [split](Shards::split) adds a border, a [merge](Shards::merge) takes one
//! away, and so there is never a gap nor an overlap. Every shard has a generation, and each change gives a higher one to
//! whatever it touches. So for one key an equal generation means the same range and the same owner: a client sends the
//! generation that it knows with each request, and the owner refuses what is old. A change names the generation it is meant
//! for as well, so that one that comes twice, or too late, does nothing.
//!
//! # Bounds
//!
//! Memory: `N` borders, with an owner and a generation each. A question is a binary search; a split or a merge moves the
//! borders after it by one.
//!
//! # What it does not do
//!
//! It does not move data, nor agree on changes: let one node make them, or apply them from a replicated log. It does not say
//! when to split: do so above some size, and merge two shards that have less than half of it together, then none is split and
//! merged for ever. Keys that only ever grow, such as times, all go to the last shard: put something else before them.

mod change;
mod restore;

use core::borrow::Borrow;
use core::ops::{Bound, RangeBounds};

use heapless::Vec;

pub use change::RefusedChange;
pub use restore::NotWhole;

/// The owners of all keys, by ranges, with up to `N` borders between them.
///
/// `K` is whatever has an order, such as `u64`, `[u8; 16]` or `heapless::String<32>`; questions may come with what it borrows
/// as, such as `&str`. `I` names an owner: a node, a replicated group, or a few nodes in an array.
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
/// // A client that still has the old map is told so, and so is who repeats a change.
/// let generation = shards.shard(&1234).generation;
/// assert_ne!(generation, cached.generation);
/// assert_eq!(shards.split(1000, cached.generation), Err(RefusedChange::Stale { generation }));
/// # Ok::<(), RefusedChange<u16>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Shards<K, I, const N: usize> {
    /// The shard of the lowest keys, which is always there.
    first: Owned<I>,
    /// The others, by their lowest key.
    later: Vec<(K, Owned<I>), N>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Owned<I> {
    by: I,
    generation: u64,
}

/// A range of keys and who has it.
///
/// The map gives it with borrowed keys; [`cloned`](Shard::cloned) makes one to keep or to send.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Shard<K, I> {
    /// The lowest key that belongs to it; `None` if there is no lower border.
    pub start: Option<K>,
    /// The lowest key that does not belong to it any more; `None` if there is no upper border.
    pub end: Option<K>,
    /// Who has it.
    pub owner: I,
    /// Grows with every change of the range or of the owner.
    pub generation: u64,
}

impl<K: Ord, I, const N: usize> Shards<K, I, N> {
    /// One shard with all keys, of `owner`, with the generation 0.
    #[must_use]
    pub const fn new(owner: I) -> Self {
        Self {
            first: Owned {
                by: owner,
                generation: 0,
            },
            later: Vec::new(),
        }
    }

    /// Who has `key`.
    #[inline]
    #[must_use]
    pub fn owner<Q: Ord + ?Sized>(&self, key: &Q) -> &I
    where
        K: Borrow<Q>,
    {
        &self.owned(self.index(key)).by
    }

    /// The shard that `key` belongs to.
    #[must_use]
    pub fn shard<Q: Ord + ?Sized>(&self, key: &Q) -> Shard<&K, &I>
    where
        K: Borrow<Q>,
    {
        self.at(self.index(key))
    }

    /// All shards, by their keys. There is at least one.
    pub fn iter(&self) -> impl Iterator<Item = Shard<&K, &I>> {
        (0..=self.later.len()).map(|index| self.at(index))
    }

    /// The shards to ask for the keys of `range`, by their keys. None if the range is empty.
    pub fn overlapping<Q: Ord + ?Sized>(
        &self,
        range: impl RangeBounds<Q>,
    ) -> impl Iterator<Item = Shard<&K, &I>>
    where
        K: Borrow<Q>,
    {
        let (start, end) = (range.start_bound(), range.end_bound());
        let from = match start {
            Bound::Included(key) | Bound::Excluded(key) => self.index(key),
            Bound::Unbounded => 0,
        };
        let to = match end {
            Bound::Included(key) => self.index(key),
            Bound::Excluded(key) => self
                .later
                .partition_point(|(start, _)| start.borrow() < key),
            Bound::Unbounded => self.later.len(),
        };
        let count = match is_empty(start, end) {
            true => 0,
            false => (to + 1).saturating_sub(from),
        };
        (from..).take(count).map(|index| self.at(index))
    }

    /// How many borders are at or below `key`: the number of its shard.
    #[inline]
    fn index<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.later
            .partition_point(|(start, _)| start.borrow() <= key)
    }

    #[inline]
    fn owned(&self, index: usize) -> &Owned<I> {
        let later = index.checked_sub(1).and_then(|index| self.later.get(index));
        later.map_or(&self.first, |(_, owned)| owned)
    }

    fn owned_mut(&mut self, index: usize) -> &mut Owned<I> {
        let later = index
            .checked_sub(1)
            .and_then(|index| self.later.get_mut(index));
        later.map_or(&mut self.first, |(_, owned)| owned)
    }

    fn at(&self, index: usize) -> Shard<&K, &I> {
        let border = |index: usize| self.later.get(index).map(|(start, _)| start);
        let owned = self.owned(index);
        Shard {
            start: index.checked_sub(1).and_then(border),
            end: border(index),
            owner: &owned.by,
            generation: owned.generation,
        }
    }
}

impl<K: Clone, I: Clone> Shard<&K, &I> {
    /// The same with keys and owner of its own.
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
