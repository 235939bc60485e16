//! Maglev hashing: one table read per key, with every node's share within about 1 %.
//!
//! # The problem
//!
//! A load balancer or a switch asks for an owner with every packet. A search through a ring, or a bid from every
//! node, is then most of its work. To divide the hash by the number of nodes and take the remainder is fast; but then
//! one node more or less moves nearly all keys.
//!
//! # The idea
//!
//! Each node wants all entries of the table, in an order of its own that follows from its name. The nodes take turns,
//! and each time one takes the first entry on its list that is still free, until none is `[Eisenbud16 §3.4]`. So all
//! have the same number of entries, give or take one, and when a node leaves, the others take mostly what was its
//! own.
//!
//! An entry stands for a range of [positions](Key::position), all as long as each other. The length of the table is
//! that of the memory that you lend, and nothing else: if it followed the number of nodes, one node less would move
//! nearly all keys again.
//!
//! # Weights
//!
//! The nodes take their turns in the order of their identifiers. With each round a node saves up its weight, and for
//! every average weight that it has, it takes an entry. The lightest node has to get [100 entries](entries), or the
//! table is refused: so nobody vanishes among heavy nodes, and every share is right to about a hundredth.
//!
//! # What moves
//!
//! More than has to. This is how many entries change when one node leaves, for each that it had; a test holds the
//! figures.
//!
//! | nodes | 100 entries each | 1,000 entries each | 65,537 entries |
//! |---|---|---|---|
//! | 10 | 1.2 | 1.1 | 1.0 |
//! | 100 | 2.7 | 1.4 | 1.6 |
//! | 1,000 | 6.7 | 3.1 | refused |
//!
//! Where a move is dear, as with stored data, take [`Partitions`](crate::partitions::Partitions): the same look, and
//! a slower way to fill the table that moves little or nothing beyond the minimum.
//!
//! # Bounds
//!
//! One identifier for each entry. To build a table of `m` entries takes about `m * ln(m)` steps and [a few
//! words](scratch) for each node, which are needed only meanwhile. A change is a new build.
//!
//! # Deviations
//!
//! The paper wants a prime number of entries. Here a node steps through the table by a number that has no divisor in
//! common with its length, so that any length will do.

mod turns;
mod walk;

use crate::partitions::cut;
use crate::{Identifier, Key, Placement, Ranged, Refused, Weighted, basis};

/// How many entries the lightest node gets, give or take two.
const PER_SHARE: u32 = 100;

/// How long a table has to be at least for so many `shares`: the number of nodes if all are alike, and else the sum
/// of all weights divided by the smallest one, rounded up.
///
/// Plan for the largest number of nodes that there will be: another length is another table. Ten times as much [moves
/// less](self#what-moves).
#[must_use]
pub const fn entries(shares: usize) -> usize {
    shares.saturating_mul(PER_SHARE as usize)
}

/// How many words are needed to build a table of `entries` for so many `nodes`: four for each node, and a bit for
/// each entry.
#[must_use]
pub const fn scratch(nodes: usize, entries: usize) -> usize {
    nodes
        .saturating_mul(turns::WORDS)
        .saturating_add(entries.div_ceil(32))
}

/// Who serves a key, looked up in a table in the memory `M`: an array, a borrowed slice, a `Vec`, or a constant.
///
/// The smaller the identifiers, the more of the table stays in the cache: call the nodes by a `u8` or a `u16` if you
/// can.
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
    pub(crate) table: M,
    /// Never the answer, as the table has an entry for every position; but the compiler does not know that.
    first: I,
}

impl<I: Identifier, M: AsRef<[I]>> Maglev<I, M> {
    /// A table that was built before, such as one that is in flash or came over the network: what
    /// [`table`](Self::table) gave. Every entry counts as it is.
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

    /// Gives the memory back.
    #[inline]
    #[must_use]
    pub fn into_table(self) -> M {
        self.table
    }
}

impl<I: Identifier, M: AsRef<[I]> + AsMut<[I]>> Maglev<I, M> {
    /// Fills `memory` for `nodes`, which are identifiers or [`Weighted`], in any order. What is in `memory` and
    /// `scratch` does not matter.
    ///
    /// # Errors
    ///
    /// [`Refused::NoRoom`] if the lightest node would get fewer than [100 entries](entries), with the length that
    /// `memory` needs; or if that is long enough but `scratch` is shorter than [`scratch`] says. [`Refused::NoNodes`],
    /// [`Refused::Duplicate`] and [`Refused::ZeroWeight`] for a list that makes no sense, [`Refused::Overweight`] if
    /// the sum of the weights does not fit into 32 bits.
    pub fn new<N: Copy + Into<Weighted<I>>>(
        mut memory: M,
        nodes: &[N],
        scratch: &mut [u32],
    ) -> Result<Self, Refused<I>> {
        turns::fill(nodes, memory.as_mut(), scratch)?;
        Self::stored(memory)
    }

    /// Fills the same memory for another set of nodes. Nobody can ask meanwhile; where that matters, build a second
    /// table beside the first.
    ///
    /// # Errors
    ///
    /// As [`new`](Self::new). The table is as it was.
    pub fn rebuild<N: Copy + Into<Weighted<I>>>(
        &mut self,
        nodes: &[N],
        scratch: &mut [u32],
    ) -> Result<(), Refused<I>> {
        turns::fill(nodes, self.table.as_mut(), scratch)?;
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
        let entry = cut::piece_at(key.position(), cut::count(table));
        table.get(cut::index(entry)).copied().unwrap_or(self.first)
    }

    /// Looks at every entry once. There is no list of nodes: of all the entries of a node, the one counts that it
    /// would have taken first.
    fn nodes(&self) -> impl Iterator<Item = I> {
        let entries = self.table().iter().copied().enumerate();
        entries.filter_map(|(entry, node)| {
            (walk::home(node, self.table()) == Some(entry)).then_some(node)
        })
    }

    /// The whole table once, from the entry of the key on.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        cut::once_round(self.table(), key.position())
    }
}

impl<I: Identifier, M: AsRef<[I]>> Ranged for Maglev<I, M> {
    #[inline]
    fn piece_end(&self, position: u32) -> u32 {
        cut::end(position, cut::count(self.table()))
    }
}
