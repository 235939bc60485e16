//! Fixed partitions (hash slots) in an explicit owner table, optionally with bounded loads.
//!
//! # The problem
//!
//! Data is stored, copied, counted and moved in pieces. With a ring there are as many pieces as points of nodes, of
//! any length, and each change of the nodes cuts them anew. And by chance some node has a quarter more than the
//! others: in a cluster that is filled to the brim this is the one that runs over.
//!
//! # The idea
//!
//! The [positions](Key::position) are cut once and for all into a fixed number of equal ranges, and a table says who
//! has each. That table is small enough to be printed, sent to clients, and changed by hand. Any other placement can
//! fill it, as if each partition were a key: [`placed`](Partitions::placed).
//!
//! [`bounded`](Partitions::bounded) also says how much more than its share a node may get `[Mirrokni18]`. A partition
//! whose node is full goes to the next one on offer. The bound is rounded up, so there is always room for all
//! partitions.
//!
//! # What moves
//!
//! This is how many partitions change hands when one node leaves (or comes, which is the same backwards), for each
//! that it had. Bids of the nodes filled the table. The second number is the load of the busiest node over that of
//! the average one. A test holds the figures.
//!
//! | nodes, partitions | plain | 25 % excess | 10 % | 5 % | 0 % |
//! |---|---|---|---|---|---|
//! | 10, 1,024 | 1.00, 1.15 | 1.00, 1.15 | 1.04, 1.10 | 1.08, 1.05 | 1.17, 1.01 |
//! | 10, 16,384 | 1.00, 1.04 | 1.00, 1.04 | 1.00, 1.04 | 1.00, 1.04 | 1.03, 1.00 |
//! | 100, 16,384 | 1.00, 1.17 | 1.00, 1.17 | 1.05, 1.10 | 1.20, 1.06 | 1.82, 1.00 |
//!
//! A table that is kept, and [rebalanced](Partitions::rebalance) instead of filled anew, moves what the bound demands
//! and nothing else; but then its answers depend on what it was before.
//!
//! # Bounds
//!
//! One identifier for each partition, and one look for each question. To fill the table takes one question to the
//! other placement for each partition; with a bound also a search through the list of nodes for each offer.
//!
//! # What it does not do
//!
//! The number of partitions cannot change. Take ten times as many as you will ever have nodes, or a hundred if the
//! load has to be even: a node cannot have half a partition.

mod bound;
pub(crate) mod cut;

use core::marker::PhantomData;
use core::ops::RangeInclusive;

use crate::{Basis, Identifier, Key, Placement, Ranged, Refused, Weighted, basis};
use bound::Room;

/// The owners of all partitions, in the memory `M`: an array, a borrowed slice, a `Vec`, or a constant. Its length is
/// the number of partitions.
///
/// `B` is what the answers depend on: the same as for the placement that filled the table, until somebody changes it
/// [by hand](Self::by_hand).
///
/// ```
/// use hashring::{Key, Placement, maglev::{self, Maglev}, partitions::Partitions};
///
/// let nodes = [1_u8, 2, 3];
/// let source = Maglev::new([0; 300], &nodes, &mut [0; maglev::scratch(3, 300)])?;
///
/// // 64 partitions, and nobody has more than 10 % above a third of them.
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
    /// Never the answer, as every position has a partition; but the compiler does not know that.
    first: I,
    basis: PhantomData<fn() -> B>,
}

impl<I: Identifier, M: AsRef<[I]> + AsMut<[I]>, B: Basis> Partitions<I, M, B> {
    /// Gives each partition to the owner that `source` has for it. When a node leaves, only its partitions move, if
    /// it is so with the keys of `source`; but the shares are as uneven as chance will have it.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if `memory` is empty.
    pub fn placed<P>(mut memory: M, source: &P) -> Result<Self, Refused<I>>
    where
        P: Placement<Node = I, Basis = B>,
    {
        let partitions = cut::count(memory.as_ref());
        for (partition, owner) in (0..partitions).zip(memory.as_mut()) {
            *owner = source.owner(bound::key(partition));
        }
        Self::wrap(memory)
    }

    /// Gives each partition to the first node that `source` offers for it and that is not full yet.
    ///
    /// A node is full when it has its share of all partitions and `excess_percent` more, rounded up. `nodes` are
    /// identifiers or [`Weighted`], in any order; a node that is not among them gets nothing. `scratch` has a number
    /// for each of them.
    ///
    /// Less excess makes the load more even, and [moves more](self#what-moves) when the nodes change: 10 is a good
    /// start.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if `scratch` is shorter than `nodes`, or `memory` is empty. [`Refused::NoNodes`],
    /// [`Refused::Duplicate`] and [`Refused::ZeroWeight`] for a list that makes no sense, [`Refused::Overweight`] if
    /// the sum of the weights does not fit into 32 bits.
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
        let partitions = cut::count(memory.as_ref());
        let mut room = Room::new(nodes, partitions, excess_percent, scratch)?;
        for (partition, owner) in (0..partitions).zip(memory.as_mut()) {
            *owner = room.place(partition, source).unwrap_or(*owner);
        }
        Self::wrap(memory)
    }
}

impl<I: Identifier, M: AsRef<[I]>, B> Partitions<I, M, B> {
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

    /// How many partitions there are, 1 or more.
    #[inline]
    #[must_use]
    pub fn count(&self) -> u32 {
        cut::count(self.owners())
    }

    /// In which partition `key` lies.
    #[inline]
    #[must_use]
    pub fn partition(&self, key: Key) -> u32 {
        cut::piece_at(key.position(), self.count())
    }

    /// Who has `partition`; `None` if there is no such partition.
    #[inline]
    #[must_use]
    pub fn owner_of(&self, partition: u32) -> Option<I> {
        self.owners().get(cut::index(partition)).copied()
    }

    /// The positions of the keys in `partition`; `None` if there is no such partition.
    #[must_use]
    pub fn range(&self, partition: u32) -> Option<RangeInclusive<u32>> {
        let begin = cut::begin(partition, self.count());
        (partition < self.count()).then(|| begin..=cut::end(begin, self.count()))
    }

    /// The partitions that `node` has, in ascending order. Looks at all of them.
    pub fn partitions_of(&self, node: I) -> impl Iterator<Item = u32> {
        let owners = (0..self.count()).zip(self.owners());
        owners.filter_map(move |(partition, owner)| (*owner == node).then_some(partition))
    }

    /// The same table, which can be changed from now on. Whoever needs the same answers has to make the same changes,
    /// or to be sent the [`owners`](Self::owners).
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
    /// The partitions with these owners: a table that was stored or received, or one that an operator wrote.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if `owners` is empty.
    pub fn stored(owners: M) -> Result<Self, Refused<I>> {
        Self::wrap(owners)
    }
}

impl<I: Identifier, M: AsRef<[I]> + AsMut<[I]>> Partitions<I, M, basis::History> {
    /// Gives `partition` to `node`. Returns who had it; `None`, and nothing changes, if there is no such partition.
    pub fn assign(&mut self, partition: u32, node: I) -> Option<I> {
        let owner = self.owners.as_mut().get_mut(cut::index(partition))?;
        Some(core::mem::replace(owner, node))
    }

    /// Makes the table fit to other `nodes` or weights, and moves as few partitions as can be: those whose owner is
    /// not among `nodes`, and those that an owner has beyond its bound. They go where [`bounded`](Self::bounded)
    /// would put them. Returns how many.
    ///
    /// With an `excess_percent` of 0 a new node gets its share at once; with more it gets only what others have
    /// beyond their bounds, which may be nothing.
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
        let mut room = Room::new(nodes, partitions, excess_percent, scratch)?;
        for owner in self.owners() {
            if let Some(left) = room.left(*owner) {
                *left -= 1;
            }
        }
        let mut moved = 0;
        for (partition, owner) in (0..partitions).zip(self.owners.as_mut()) {
            match room.left(*owner) {
                Some(left) if *left >= 0 => continue,
                Some(left) => *left += 1,
                None => {}
            }
            *owner = room.place(partition, source).unwrap_or(*owner);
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

    /// Those that have a partition, in ascending order. Looks at all partitions for each.
    fn nodes(&self) -> impl Iterator<Item = I> {
        let next = |last: Option<I>| {
            let owners = self.owners().iter().copied();
            owners.filter(|owner| Some(*owner) > last).min()
        };
        core::iter::successors(next(None), move |last| next(Some(*last)))
    }

    /// The owners of all partitions once, from that of the key on.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        cut::once_round(self.owners(), key.position())
    }
}

impl<I: Identifier, M: AsRef<[I]>, B: Basis> Ranged for Partitions<I, M, B> {
    #[inline]
    fn piece_end(&self, position: u32) -> u32 {
        cut::end(position, self.count())
    }
}

/// Equal if the same partitions have the same owners.
impl<I: Identifier, M: AsRef<[I]>, B> PartialEq for Partitions<I, M, B> {
    fn eq(&self, other: &Self) -> bool {
        self.owners() == other.owners()
    }
}

impl<I: Identifier, M: AsRef<[I]>, B> Eq for Partitions<I, M, B> {}
