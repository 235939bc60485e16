//! Rendezvous hashing (highest random weight, HRW): the node with the highest score owns the key.
//!
//! When a node leaves, its keys should spread over all others, and no other key should move.
//! `hash % count` moves nearly all keys, and a ring needs a sorted table of many points for even
//! shares.
//!
//! Here each node's score for a key is a hash of the node's identifier and the key `[Thaler98]`,
//! and the highest score wins. Removing a node moves only its own keys, and a new node takes
//! exactly the keys for which it scores highest. The result depends only on the set of nodes, not
//! on their order.
//!
//! | you have | use |
//! |---|---|
//! | up to a few dozen equal nodes | [`Rendezvous`] |
//! | nodes with different capacities | [`WeightedRendezvous`] |
//!
//! # Bounds
//!
//! The only memory is the list of nodes, which may be a constant. Each lookup scans all of them,
//! which is fast for a dozen and slow for a thousand. For that many, use a table such as
//! [`maglev`](crate::maglev).
//!
//! A node with a textual name needs a numeric [`Identifier`].

mod logarithm;
mod weighted;

use core::hint::select_unpredictable;
use core::mem;

pub use weighted::WeightedRendezvous;

use crate::list::check_distinct;
use crate::plan::Holders;
use crate::{Identifier, Key, Placement, Refused, basis, hash};

/// Rendezvous (HRW) hashing over equal nodes: the node with the highest score owns the key.
///
/// To change the nodes, create a new value. Only the keys of a removed node, and those that a new
/// node wins, change owner. The results do not depend on the order of the list, but `==` does.
///
/// ```
/// use hashring::{Key, Placement, Refused, rendezvous::Rendezvous};
///
/// let all = Rendezvous::new([1u8, 2, 3])?;
/// let key = Key::of(b"user:42");
/// let owner = all.owner(key);
///
/// // The second offer owns the key once the owner is removed.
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
    /// The first node of the list. A lookup starts with it, and so needs no case for an empty list.
    first: I,
    pub(crate) nodes: M,
}

impl<I: Identifier, M: AsRef<[I]>> Rendezvous<I, M> {
    /// Creates the placement from nodes in any order. The check for duplicates takes quadratic
    /// time.
    ///
    /// # Errors
    ///
    /// [`Refused::NoNodes`] if the list is empty, [`Refused::Duplicate`] if two nodes in it have
    /// the same number.
    pub fn new(nodes: M) -> Result<Self, Refused<I>> {
        let first = check_distinct(nodes.as_ref(), |node| *node)?;
        Ok(Self { first, nodes })
    }

    /// Returns the list, so that it can be changed for the next placement.
    pub fn into_nodes(self) -> M {
        self.nodes
    }
}

impl<I: Identifier, M: AsRef<[I]>> Placement for Rendezvous<I, M> {
    type Node = I;
    type Basis = basis::Members;

    #[inline]
    fn owner(&self, key: Key) -> I {
        let scorer = Scorer::new(key);
        let mut highest = 0;
        let mut owner = self.first;
        for node in self.nodes.as_ref() {
            let score = scorer.score(*node);
            // The comparison is unpredictable, and a mispredicted branch would cost more than the
            // rest of the loop.
            let is_higher = score >= highest;
            highest = select_unpredictable(is_higher, score, highest);
            owner = select_unpredictable(is_higher, *node, owner);
        }
        owner
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = I> {
        self.nodes.as_ref().iter().copied()
    }

    /// Yields each node once, by descending score. Each step rescans the list and needs no memory.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        let scorer = Scorer::new(key);
        let mut last = None;
        core::iter::from_fn(move || {
            // Scores never tie, so the next node has the highest score below the previous one.
            let scores = self.nodes().map(|node| (scorer.score(node), node));
            let (score, node) = scores
                .filter(|(score, _)| last.is_none_or(|last| *score < last))
                .max()?;
            last = Some(score);
            Some(node)
        })
    }

    fn holders<const K: usize>(&self, key: Key) -> Holders<I, K> {
        if K <= 1 {
            return Holders::first(self.owner(key), || None);
        }
        let scorer = Scorer::new(key);
        let scores = self.nodes().map(|node| (scorer.score(node), node));
        top_ranked(self.first, scores, |own, other| own > other)
    }
}

/// The `K` nodes with the highest scores, found in one scan. `any` is a node of the list, which
/// spares a case for an empty one.
#[inline]
fn top_ranked<I: Identifier, Score: Copy, const K: usize>(
    any: I,
    scores: impl Iterator<Item = (Score, I)>,
    beats: impl Fn(Score, Score) -> bool,
) -> Holders<I, K> {
    let mut ranked: [Option<(Score, I)>; K] = [None; K];
    for mut carried in scores {
        if matches!(ranked.last(), Some(Some((lowest, _))) if beats(*lowest, carried.0)) {
            continue;
        }
        // Each slot keeps the higher of two scores, and passes the lower on to the next slot.
        for slot in &mut ranked {
            match slot {
                Some(held) if beats(held.0, carried.0) => {}
                Some(held) => mem::swap(held, &mut carried),
                None => {
                    *slot = Some(carried);
                    break;
                }
            }
        }
    }
    let mut nodes = ranked.iter().flatten().map(|(_, node)| *node);
    Holders::first(nodes.next().unwrap_or(any), || nodes)
}

/// Computes the nodes' scores for one key. It holds the key's hash, mixed once more.
#[derive(Clone, Copy)]
struct Scorer(u64);

impl Scorer {
    #[inline]
    const fn new(key: Key) -> Self {
        Self(hash::mix64(key.hash()))
    }

    /// A node's score. Every step is invertible, so two nodes never tie for a key.
    ///
    /// This is a cheaper variant of [`hash::mix64`], with the same two multiplications. The last
    /// shift is omitted, because it would not change which score is highest. The first shift is
    /// applied to the identifier alone, so the compiler removes it for identifiers of up to 32
    /// bits.
    #[inline]
    fn score<I: Identifier>(self, node: I) -> u64 {
        let number: u64 = node.into();
        let folded = number ^ ((number >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32);
        let mixed = (self.0 ^ folded).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 32)).wrapping_mul(0x94d0_49bb_1331_11eb)
    }
}
