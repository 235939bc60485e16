//! Fixed partitions (hash slots) in an explicit owner table, optionally with bounded loads.
//!
//! Data is stored, copied and moved in ranges. A ring has one range of arbitrary length per point,
//! and every membership change cuts them differently. Its load is also uneven: some node has a
//! quarter more than the others, and fills up first.
//!
//! Here the [positions](Key::position) are divided once into a fixed number of equal ranges, and a
//! table lists the owner of each. The table is small enough to print, send to clients and edit by
//! hand. [`placed`](Partitions::placed) fills it from any other placement, treating each partition
//! as a key.
//!
//! [`bounded`](Partitions::bounded) also limits how far a node may exceed its share `[Mirrokni18]`.
//! A partition whose node is full goes to the placement's next candidate. The limit is rounded up,
//! so all partitions always fit.
//!
//! # What moves
//!
//! Each cell has two numbers. The first is how many partitions change owner when one node leaves or
//! joins, divided by that node's number of partitions. The second is the load of the busiest node
//! relative to the average. The table was filled by rendezvous hashing, and a test checks these
//! figures.
//!
//! | nodes, partitions | plain | 25 % excess | 10 % | 5 % | 0 % |
//! |---|---|---|---|---|---|
//! | 10, 1,024 | 1.00, 1.15 | 1.00, 1.15 | 1.04, 1.10 | 1.08, 1.05 | 1.17, 1.01 |
//! | 10, 16,384 | 1.00, 1.04 | 1.00, 1.04 | 1.00, 1.04 | 1.00, 1.04 | 1.03, 1.00 |
//! | 100, 16,384 | 1.00, 1.17 | 1.00, 1.17 | 1.05, 1.10 | 1.20, 1.06 | 1.82, 1.00 |
//!
//! If you keep the table and [rebalance](Partitions::rebalance) it instead of filling it again,
//! a partition moves only if the bound requires it. The result then depends on the table's history.
//!
//! # Bounds
//!
//! Each partition takes one identifier, and a lookup is one table read. Filling the table takes one
//! lookup in the other placement per partition. With a bound, it also searches the list of nodes
//! for each candidate that it tries.
//!
//! # Limits
//!
//! The number of partitions cannot change. A partition cannot be split between nodes, so choose ten
//! times the largest number of nodes that you expect, or a hundred times if the load must be even.

mod bound;
pub(crate) mod ranges;

use core::marker::PhantomData;
use core::ops::RangeInclusive;

use crate::plan::Holders;
use crate::{Basis, Identifier, Key, Placement, Ranged, Refused, Weighted, basis};
use bound::Quotas;

/// The owners of all partitions, in the memory `M`: an array, a borrowed slice, a `Vec`, or a
/// constant. Its length is the number of partitions.
///
/// `B` is the [`Basis`]: the input that two machines must agree on to get the same table. It is
/// that of the placement that filled the table, until the table is edited [by hand](Self::by_hand).
///
/// ```
/// use hashring::{Key, Placement, maglev::{self, Maglev}, partitions::Partitions};
///
/// let nodes = [1_u8, 2, 3];
/// let source = Maglev::new([0; 300], &nodes, &mut [0; maglev::scratch(3, 300)])?;
///
/// // 64 partitions, of which no node has more than a third plus 10 %.
/// let table = Partitions::bounded([0; 64], &source, &nodes, 10, &mut [0; 3])?;
/// assert!(nodes.iter().all(|node| table.partitions_of(*node).count() <= 24));
///
/// let key = Key::of(b"user:42");
/// let partition = table.partition(key);
/// assert_eq!(table.owner_of(partition), Some(table.owner(key)));
///
/// // An operator gives it to node 3.
/// let mut table = table.by_hand();
/// table.assign(partition, 3);
/// assert_eq!(table.owner(key), 3);
/// # Ok::<(), hashring::Refused<u8>>(())
/// ```
#[doc(alias("hash slots", "vbuckets"))]
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Partitions<I, M, B = basis::Members> {
    pub(crate) owners: M,
    /// An arbitrary node, as a fallback that avoids a panic. It is never needed, because
    /// every position has a partition.
    first: I,
    basis: PhantomData<fn() -> B>,
}

impl<I: Identifier, M: AsRef<[I]> + AsMut<[I]>, B: Basis> Partitions<I, M, B> {
    /// Assigns each partition to its owner in `source`.
    ///
    /// When a node leaves, only its partitions move, provided that `source` has that property for
    /// keys. The shares have the usual random variation.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if `memory` is empty.
    pub fn placed<P>(mut memory: M, source: &P) -> Result<Self, Refused<I>>
    where
        P: Placement<Node = I, Basis = B>,
    {
        let partitions = ranges::count(memory.as_ref());
        for (partition, owner) in (0..partitions).zip(memory.as_mut()) {
            *owner = source.owner(bound::key(partition));
        }
        Self::wrap(memory)
    }

    /// Assigns each partition to the first of its candidates in `source`
    /// ([`offers`](Placement::offers)) that is not full.
    ///
    /// A node is full at its share of all partitions plus `excess_percent`, rounded up. `nodes` are
    /// identifiers or [`Weighted`], in any order, and a node that is not listed gets nothing.
    /// `scratch` needs one element per node.
    ///
    /// A lower excess makes the load more even, but [moves more](self#what-moves) when the nodes
    /// change. 10 is a good start.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if `scratch` is shorter than `nodes`, or `memory` is empty.
    /// [`Refused::NoNodes`], [`Refused::Duplicate`] or [`Refused::ZeroWeight`] for an invalid list.
    /// [`Refused::Overweight`] if the total weight overflows 32 bits.
    pub fn bounded<P, N>(
        mut memory: M,
        source: &P,
        nodes: &[N],
        excess_percent: u16,
        scratch: &mut [i64],
    ) -> Result<Self, Refused<I>>
    where
        P: Placement<Node = I, Basis = B>,
        N: Copy + Into<Weighted<I>>,
    {
        let partitions = ranges::count(memory.as_ref());
        let mut quotas = Quotas::new(nodes, partitions, excess_percent, scratch)?;
        for (partition, owner) in (0..partitions).zip(memory.as_mut()) {
            *owner = quotas.assign(partition, source).unwrap_or(*owner);
        }
        Self::wrap(memory)
    }
}

impl<I: Identifier, M: AsRef<[I]>, B> Partitions<I, M, B> {
    /// Wraps a filled table. Fails if it is empty.
    pub(crate) fn wrap(owners: M) -> Result<Self, Refused<I>> {
        match owners.as_ref().first().copied() {
            Some(first) => Ok(Self {
                owners,
                first,
                basis: PhantomData,
            }),
            None => Err(Refused::NoRoom { needed: 1 }),
        }
    }

    /// The owners of all partitions, in the order of their positions.
    #[inline]
    #[must_use]
    pub fn owners(&self) -> &[I] {
        self.owners.as_ref()
    }

    /// The number of partitions, at least 1.
    #[inline]
    #[must_use]
    pub fn count(&self) -> u32 {
        ranges::count(self.owners())
    }

    /// The partition of `key`.
    #[inline]
    #[must_use]
    pub fn partition(&self, key: Key) -> u32 {
        ranges::range_at(key.position(), self.count())
    }

    /// The owner of `partition`, or `None` if there is no such partition.
    #[inline]
    #[must_use]
    pub fn owner_of(&self, partition: u32) -> Option<I> {
        self.owners().get(ranges::index(partition)).copied()
    }

    /// The positions of the keys in `partition`; `None` if there is no such partition.
    #[must_use]
    pub fn range(&self, partition: u32) -> Option<RangeInclusive<u32>> {
        let begin = ranges::first_position(partition, self.count());
        (partition < self.count()).then(|| begin..=ranges::last_position(begin, self.count()))
    }

    /// The partitions of `node`, in ascending order. This scans the whole table.
    pub fn partitions_of(&self, node: I) -> impl Iterator<Item = u32> {
        let owners = (0..self.count()).zip(self.owners());
        owners.filter_map(move |(partition, owner)| (*owner == node).then_some(partition))
    }

    /// Makes the table editable.
    ///
    /// Other machines then agree with it only if they make the same changes, or receive its
    /// [`owners`](Self::owners).
    #[must_use]
    pub fn by_hand(self) -> Partitions<I, M, basis::History> {
        Partitions {
            owners: self.owners,
            first: self.first,
            basis: PhantomData,
        }
    }
}

impl<I: Identifier, M: AsRef<[I]>> Partitions<I, M, basis::History> {
    /// The partitions with these owners: a table that was stored or received, or one that an
    /// operator wrote.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if `owners` is empty.
    pub fn stored(owners: M) -> Result<Self, Refused<I>> {
        Self::wrap(owners)
    }
}

impl<I: Identifier, M: AsRef<[I]> + AsMut<[I]>> Partitions<I, M, basis::History> {
    /// Assigns `partition` to `node`, and returns its previous owner. Returns `None` and changes
    /// nothing if there is no such partition.
    pub fn assign(&mut self, partition: u32, node: I) -> Option<I> {
        let owner = self.owners.as_mut().get_mut(ranges::index(partition))?;
        Some(core::mem::replace(owner, node))
    }

    /// Adapts the table to new `nodes` or weights, and returns the number of partitions moved.
    ///
    /// It moves only the partitions whose owner is not in `nodes`, and those that exceed an owner's
    /// bound. They go where [`bounded`](Self::bounded) would put them.
    ///
    /// With an `excess_percent` of 0, a new node gets its full share at once. With more, it gets
    /// only the partitions that exceed the others' bounds, which may be none.
    ///
    /// # Errors
    ///
    /// As [`bounded`](Self::bounded). Nothing has moved.
    pub fn rebalance<P, N>(
        &mut self,
        source: &P,
        nodes: &[N],
        excess_percent: u16,
        scratch: &mut [i64],
    ) -> Result<u32, Refused<I>>
    where
        P: Placement<Node = I>,
        N: Copy + Into<Weighted<I>>,
    {
        let partitions = self.count();
        let mut quotas = Quotas::new(nodes, partitions, excess_percent, scratch)?;

        // Charge each node for the partitions that it has. A negative quota is then its surplus.
        for owner in self.owners() {
            if let Some(remaining) = quotas.remaining(*owner) {
                *remaining -= 1;
            }
        }

        let mut moved = 0;
        for (partition, owner) in (0..partitions).zip(self.owners.as_mut()) {
            match quotas.remaining(*owner) {
                // The owner is within its bound, and keeps the partition.
                Some(remaining) if *remaining >= 0 => continue,
                // The owner has a surplus, which shrinks by this partition.
                Some(remaining) => *remaining += 1,
                // The owner is no longer in `nodes`.
                None => {}
            }
            *owner = quotas.assign(partition, source).unwrap_or(*owner);
            moved += 1;
        }
        Ok(moved)
    }
}

impl<I: Identifier, M: AsRef<[I]>, B: Basis> Placement for Partitions<I, M, B> {
    type Node = I;
    type Basis = B;

    #[inline]
    fn owner(&self, key: Key) -> I {
        self.owner_of(self.partition(key)).unwrap_or(self.first)
    }

    /// The nodes that own a partition, in ascending order. This scans the table once per node.
    fn nodes(&self) -> impl Iterator<Item = I> {
        // The smallest owner above `last`. `None` is below every owner, so it starts the sequence.
        let next = |last: Option<I>| {
            let owners = self.owners().iter().copied();
            owners.filter(|owner| Some(*owner) > last).min()
        };
        core::iter::successors(next(None), move |last| next(Some(*last)))
    }

    /// The owners of all partitions, starting at that of the key and wrapping around.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        ranges::wrapping_from(self.owners(), key.position())
    }
}

impl<I: Identifier, M: AsRef<[I]>, B: Basis> Ranged for Partitions<I, M, B> {
    #[inline]
    fn piece_end(&self, position: u32) -> u32 {
        ranges::last_position(position, self.count())
    }

    fn holders_after<const K: usize>(
        &self,
        previous: Holders<I, K>,
        position: u32,
    ) -> Holders<I, K> {
        let key = Key::at(position);
        Holders::walk(self.owner(key), || self.offers(key), K, Some(previous))
    }
}

/// Equal if the same partitions have the same owners.
impl<I: Identifier, M: AsRef<[I]>, B> PartialEq for Partitions<I, M, B> {
    fn eq(&self, other: &Self) -> bool {
        self.owners() == other.owners()
    }
}

impl<I: Identifier, M: AsRef<[I]>, B> Eq for Partitions<I, M, B> {}
