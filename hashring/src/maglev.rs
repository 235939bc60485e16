//! Maglev hashing: one table read per key, with every node's share within about 1 %.
//!
//! A load balancer or a switch looks up an owner for every packet, so a ring search or a rendezvous
//! scan would dominate its work. `hash % nodes` is fast, but moves nearly all keys when a node is
//! added or removed.
//!
//! In Maglev, each node has its own permutation of the table's entries, derived from its
//! identifier. The nodes take turns to claim the next free entry in their permutation until the
//! table is full `[Eisenbud16 §3.4]`. So their numbers of entries differ by at most one, and when a
//! node leaves, most of the entries that change were its own.
//!
//! Each entry covers an equal range of [positions](Key::position). The table's length is that of
//! the memory that you provide. If it depended on the number of nodes, removing one would move
//! nearly all keys.
//!
//! # Weights
//!
//! The nodes take turns in the order of their identifiers. In each round a node gains its weight as
//! credit, and each entry that it claims costs the average weight. The lightest node must get
//! [100 entries](entries), or the table is rejected. So no node is crowded out by heavy ones, and
//! every share is accurate to about 1 %.
//!
//! # What moves
//!
//! More entries move than necessary. The table below shows how many entries change when one node
//! leaves, divided by the number that the node owned. The ideal is 1.0. A test checks these
//! figures.
//!
//! | nodes | 100 entries each | 1,000 entries each | 65,537 entries |
//! |---|---|---|---|
//! | 10 | 1.2 | 1.1 | 1.0 |
//! | 100 | 2.7 | 1.4 | 1.6 |
//! | 1,000 | 6.7 | 3.1 | refused |
//!
//! If moving is expensive, as with stored data, use [`Partitions`](crate::partitions::Partitions).
//! It has the same lookup and a slower build, and moves little or nothing beyond the minimum.
//!
//! # Bounds
//!
//! Each entry is one identifier. Building a table of `m` entries takes about `m * ln(m)` steps, and
//! [a few words](scratch) of temporary memory per node. Every change rebuilds the table.
//!
//! # Deviations
//!
//! The paper requires a prime table length. Here each node's step is coprime with the length, so
//! any length works.

mod permutation;
mod populate;

use crate::partitions::ranges;
use crate::plan::Holders;
use crate::{Identifier, Key, Placement, Ranged, Refused, Weighted, basis};

/// The minimum share of the lightest node, in entries. Rounding can change its actual number of
/// entries by up to two.
const ENTRIES_PER_NODE_MIN: u32 = 100;

/// The minimum table length for `shares`, which is the total weight divided by the smallest weight,
/// rounded up. For equal nodes, that is their number.
///
/// Size the table for the largest expected number of nodes, because another length gives a
/// different table. A table ten times as long [moves less](self#what-moves).
#[must_use]
pub const fn entries(shares: usize) -> usize {
    shares.saturating_mul(ENTRIES_PER_NODE_MIN as usize)
}

/// The words of scratch memory needed to build a table: four per node, and one bit per entry.
#[must_use]
pub const fn scratch(nodes: usize, entries: usize) -> usize {
    nodes
        .saturating_mul(populate::NODE_STATE_WORDS)
        .saturating_add(entries.div_ceil(32))
}

/// A Maglev lookup table in the memory `M`: an array, a borrowed slice, a `Vec` or a constant.
///
/// Use `u8` or `u16` identifiers if you can, so that more of the table fits in the cache.
///
/// ```
/// use hashring::{Key, Placement, Weighted, maglev::{self, Maglev}};
///
/// const ENTRIES: usize = maglev::entries(8);
/// let mut scratch = [0; maglev::scratch(8, ENTRIES)];
///
/// let mut table = Maglev::new([0; ENTRIES], &[1_u8, 2, 3], &mut scratch)?;
/// let before = table.owner(Key::of(b"user:42"));
///
/// // Node 4 can take twice as much as the others.
/// let nodes = [(1, 1), (2, 1), (3, 1), (4, 2)].map(|(node, weight)| Weighted::new(node, weight));
/// table.rebuild(&nodes, &mut scratch)?;
/// let after = table.owner(Key::of(b"user:42"));
/// assert!(after == before || after == 4);
/// # Ok::<(), hashring::Refused<u8>>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Maglev<I, M> {
    /// The node of each entry.
    pub(crate) table: M,
    /// The first entry's node, as a fallback that avoids a panic. It is never needed, because every
    /// position has an entry.
    first: I,
}

impl<I: Identifier, M: AsRef<[I]>> Maglev<I, M> {
    /// Wraps a prebuilt [`table`](Self::table), for example from flash or from the network. Its
    /// entries are not validated.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if `table` is empty.
    pub fn stored(table: M) -> Result<Self, Refused<I>> {
        match table.as_ref().first().copied() {
            Some(first) => Ok(Self { table, first }),
            None => Err(Refused::NoRoom { needed: 1 }),
        }
    }

    /// All entries, in the order of their positions.
    #[inline]
    #[must_use]
    pub fn table(&self) -> &[I] {
        self.table.as_ref()
    }

    /// Returns the memory.
    #[inline]
    #[must_use]
    pub fn into_table(self) -> M {
        self.table
    }
}

impl<I: Identifier, M: AsRef<[I]> + AsMut<[I]>> Maglev<I, M> {
    /// Builds the table in `memory`. `nodes` are identifiers or [`Weighted`], in any order.
    ///
    /// The initial contents of `memory` and `scratch` do not matter.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`], with the length needed, if the lightest node would get fewer than
    /// [100 entries](entries), or else if `scratch` is shorter than [`scratch`] requires.
    /// [`Refused::NoNodes`], [`Refused::Duplicate`] or [`Refused::ZeroWeight`] for an invalid list.
    /// [`Refused::Overweight`] if the total weight overflows 32 bits.
    pub fn new<N: Copy + Into<Weighted<I>>>(
        mut memory: M,
        nodes: &[N],
        scratch: &mut [u32],
    ) -> Result<Self, Refused<I>> {
        populate::fill(nodes, memory.as_mut(), scratch)?;
        Self::stored(memory)
    }

    /// Rebuilds the table in place for another set of nodes.
    ///
    /// No lookups are possible meanwhile. If that matters, build a second table instead.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new). The table is unchanged.
    pub fn rebuild<N: Copy + Into<Weighted<I>>>(
        &mut self,
        nodes: &[N],
        scratch: &mut [u32],
    ) -> Result<(), Refused<I>> {
        populate::fill(nodes, self.table.as_mut(), scratch)?;
        self.first = self.table().first().copied().unwrap_or(self.first);
        Ok(())
    }
}

impl<I: Identifier, M: AsRef<[I]>> Placement for Maglev<I, M> {
    type Node = I;
    type Basis = basis::Members;

    #[inline]
    fn owner(&self, key: Key) -> I {
        let table = self.table();
        let entry = ranges::range_at(key.position(), ranges::count(table));
        table
            .get(ranges::index(entry))
            .copied()
            .unwrap_or(self.first)
    }

    /// Scans the table. There is no list of nodes, so to yield each node once, only one of its
    /// entries counts: the one that comes first in its permutation.
    fn nodes(&self) -> impl Iterator<Item = I> {
        let entries = self.table().iter().copied().enumerate();
        entries.filter_map(|(entry, node)| {
            (permutation::first_owned_entry(node, self.table()) == Some(entry)).then_some(node)
        })
    }

    /// Yields the node of every entry, starting at the key's entry and wrapping around.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        ranges::wrapping_from(self.table(), key.position())
    }
}

impl<I: Identifier, M: AsRef<[I]>> Ranged for Maglev<I, M> {
    #[inline]
    fn piece_end(&self, position: u32) -> u32 {
        ranges::last_position(position, ranges::count(self.table()))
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
