//! Rendezvous hashing (highest random weight, HRW): the node with the highest score, or bid, owns
//! the key.
//!
//! # The problem
//!
//! A handful of nodes share the keys. When one leaves, its keys should spread over all others, and no other key should move.
//! `hash % count` moves nearly all of them, and a ring needs a sorted table of many points for even shares.
//!
//! # What works
//!
//! Each node draws a number for the key, made of both names alone: its bid `[Thaler98]`. The highest bid wins. A node that leaves
//! takes only its own bids away, and a new one wins exactly the keys for which it bids most. Anyone who knows the set of nodes
//! finds the same winner, in whatever order the list is.
//!
//! # Bounds
//!
//! The memory is the list of the nodes, and may be a constant. Each question looks at all of them, which is fast for a dozen
//! and slow for a thousand: there a table is better, such as [`maglev`](crate::maglev).
//!
//! | you have | take |
//! |---|---|
//! | up to some dozens of equal nodes | [`Rendezvous`] |
//! | some that take more keys than others | [`WeightedRendezvous`] |
//!
//! # What it does not do
//!
//! Nodes with names of letters need a number: see [`Identifier`].

mod logarithm;
mod weighted;

use core::hint::select_unpredictable;

pub use weighted::WeightedRendezvous;

use crate::list::first_of;
use crate::{Identifier, Key, Placement, Refused, basis, hash};

/// Rendezvous (HRW) hashing over equal nodes: the node with the highest bid owns the key.
///
/// A change is a new value over a changed list. Only keys of a node that went, or that a new one wins, have another owner then.
/// Answers do not depend on the order of the list; `==` does.
///
/// ```
/// use hashring::{Key, Placement, Refused, rendezvous::Rendezvous};
///
/// let all = Rendezvous::new([1u8, 2, 3])?;
/// let key = Key::of(b"user:42");
/// let owner = all.owner(key);
///
/// // Whoever comes second serves the key when the owner is gone.
/// let mut offers = all.offers(key);
/// assert_eq!(offers.next(), Some(owner));
/// let others: Vec<u8> = all.nodes().filter(|node| *node != owner).collect();
/// assert_eq!(offers.next(), Some(Rendezvous::new(others)?.owner(key)));
/// # Ok::<(), Refused<u8>>(())
/// ```
#[doc(alias = "HRW")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Rendezvous<I, M> {
    first: I,
    pub(crate) nodes: M,
}

impl<I: Identifier, M: AsRef<[I]>> Rendezvous<I, M> {
    /// The nodes of this list, in any order. It is compared with itself for duplicates, which takes time in proportion to the
    /// square of its length.
    ///
    /// # Errors
    ///
    /// [`Refused::NoNodes`] if the list is empty, [`Refused::Duplicate`] if two nodes in it have the same number.
    pub fn new(nodes: M) -> Result<Self, Refused<I>> {
        let first = first_of(nodes.as_ref(), |node| *node)?;
        Ok(Self { first, nodes })
    }

    /// The list, to change it and to build the next placement from it.
    pub fn into_nodes(self) -> M {
        self.nodes
    }
}

impl<I: Identifier, M: AsRef<[I]>> Placement for Rendezvous<I, M> {
    type Node = I;
    type Basis = basis::Members;

    #[inline]
    fn owner(&self, key: Key) -> I {
        let auction = Auction::new(key);
        let (mut highest, mut owner) = (0, self.first);
        for node in self.nodes.as_ref() {
            let bid = auction.bid(*node);
            // Which bid is the highest so far cannot be predicted: a branch would cost more than all the rest.
            let higher = bid >= highest;
            highest = select_unpredictable(higher, bid, highest);
            owner = select_unpredictable(higher, *node, owner);
        }
        owner
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = I> {
        self.nodes.as_ref().iter().copied()
    }

    /// All nodes by falling bid, each once. Each step looks at all of them again and needs no memory.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        let auction = Auction::new(key);
        let mut last = None;
        core::iter::from_fn(move || {
            let bids = self.nodes().map(|node| (auction.bid(node), node));
            let (bid, node) = bids
                .filter(|(bid, _)| last.is_none_or(|last| *bid < last))
                .max()?;
            last = Some(bid);
            Some(node)
        })
    }
}

/// The bids for one key.
#[derive(Clone, Copy)]
struct Auction(u64);

impl Auction {
    #[inline]
    const fn new(key: Key) -> Self {
        Self(hash::mix64(key.hash()))
    }

    /// For one key no two nodes bid the same, since every step here can be undone: there are no ties.
    ///
    /// These are the two multiplications of [`hash::mix64`]. Its last shift would not change which bid is the highest, and the
    /// first one is done on the identifier alone, where it costs nothing if that has 32 bits.
    #[inline]
    fn bid<I: Identifier>(self, node: I) -> u64 {
        let number: u64 = node.into();
        let spread = number ^ ((number >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32);
        let mixed = (self.0 ^ spread).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 32)).wrapping_mul(0x94d0_49bb_1331_11eb)
    }
}
