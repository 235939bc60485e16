//! Weighted rendezvous hashing, for nodes of different capacities.
//!
//! As in plain rendezvous hashing, a [`Scorer`] hashes each node with the key. Here the node with
//! the highest `weight / -log(score)` owns the key, and the module `logarithm` computes that
//! logarithm in integers. `M` is the memory of the list of nodes, such as an array or a slice.

use core::hint::select_unpredictable;

use super::logarithm::{logarithm, logarithm_min};
use super::{Scorer, top_ranked};
use crate::list::check_distinct;
use crate::plan::Holders;
use crate::{Identifier, Key, Placement, Refused, Weighted, basis};

/// Rendezvous hashing in which each node's share is proportional to its weight.
///
/// Changing a weight moves keys only to or from that node. Weights cost no memory, and range from 1
/// to 2^32 - 1. With equal weights, every key has the same owner as with
/// [`Rendezvous`](super::Rendezvous), so weights can be introduced later.
///
/// ```
/// use hashring::{Key, Placement, Refused, Weighted, rendezvous::WeightedRendezvous};
///
/// // Node 2 gets three of four keys.
/// let nodes = WeightedRendezvous::new([Weighted::new(1u8, 1), Weighted::new(2, 3)])?;
/// let second = (0..1000).filter(|key| nodes.owner(Key::number(*key)) == 2).count();
/// assert!((700..800).contains(&second));
/// # Ok::<(), Refused<u8>>(())
/// ```
///
/// # Algorithm
///
/// A node's score for a key is a hash of both, scaled to between 0 and 1. The node with the lowest
/// `-ln(score) / weight` wins, which happens with a probability proportional to its weight
/// `[Schindelhauer05]`. Two nodes are compared by cross-multiplication, without a division. The
/// logarithm comes from a small table, which changes the shares by a relative error below 1 in
/// 5,000.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct WeightedRendezvous<I, M> {
    /// The first node of the list. A lookup starts with it, and so needs no case for an empty list.
    first: I,
    pub(crate) nodes: M,
}

impl<I: Identifier, M: AsRef<[Weighted<I>]>> WeightedRendezvous<I, M> {
    /// Creates the placement from nodes in any order. The check for duplicates takes quadratic
    /// time.
    ///
    /// # Errors
    ///
    /// [`Refused::NoNodes`] if the list is empty, [`Refused::Duplicate`] if two nodes in it have
    /// the same number, [`Refused::ZeroWeight`] if a weight is 0.
    pub fn new(nodes: M) -> Result<Self, Refused<I>> {
        let list = nodes.as_ref();
        let first = check_distinct(list, |entry| entry.node)?;
        match list.iter().find(|entry| entry.weight == 0) {
            Some(entry) => Err(Refused::ZeroWeight(entry.node)),
            None => Ok(Self { first, nodes }),
        }
    }

    /// Returns the list, so that it can be changed for the next placement.
    pub fn into_nodes(self) -> M {
        self.nodes
    }
}

impl<I: Identifier, M: AsRef<[Weighted<I>]>> Placement for WeightedRendezvous<I, M> {
    type Node = I;
    type Basis = basis::Members;

    #[inline]
    fn owner(&self, key: Key) -> I {
        let scorer = Scorer::new(key);
        let mut highest = WeightedScore::NONE;
        let mut owner = self.first;
        for entry in self.nodes.as_ref() {
            // Few scores come close to the highest so far, so a cheap bound avoids most logarithms.
            let unweighted = scorer.score(entry.node);
            if highest.surely_beats(entry.weight, unweighted) {
                continue;
            }

            let score = WeightedScore::new(entry.weight, unweighted);
            // The comparison is unpredictable, so each field is selected without a branch.
            let beats = score.beats(highest);
            owner = select_unpredictable(beats, entry.node, owner);
            highest = WeightedScore {
                weight: select_unpredictable(beats, score.weight, highest.weight),
                logarithm: select_unpredictable(beats, score.logarithm, highest.logarithm),
                unweighted: select_unpredictable(beats, score.unweighted, highest.unweighted),
            };
        }
        owner
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = I> {
        self.nodes.as_ref().iter().map(|entry| entry.node)
    }

    /// Each node once, by descending weighted score. Each step rescans the list and needs no
    /// memory.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        let scorer = Scorer::new(key);
        let mut last: Option<WeightedScore> = None;
        core::iter::from_fn(move || {
            // Scores never tie, so the next node has the highest score below the previous one.
            let mut next: Option<(WeightedScore, I)> = None;
            for entry in self.nodes.as_ref() {
                let score = WeightedScore::new(entry.weight, scorer.score(entry.node));
                if last.is_none_or(|last| last.beats(score))
                    && next.is_none_or(|(highest, _)| score.beats(highest))
                {
                    next = Some((score, entry.node));
                }
            }
            let (score, node) = next?;
            last = Some(score);
            Some(node)
        })
    }

    fn holders<const K: usize>(&self, key: Key) -> Holders<I, K> {
        if K <= 1 {
            return Holders::first(self.owner(key), || None);
        }
        let scorer = Scorer::new(key);
        let scores = self.nodes.as_ref().iter().map(|entry| {
            let score = WeightedScore::new(entry.weight, scorer.score(entry.node));
            (score, entry.node)
        });
        top_ranked(self.first, scores, WeightedScore::beats)
    }
}

/// The ratio `weight / logarithm`, kept as a fraction. The highest one wins.
#[derive(Clone, Copy)]
struct WeightedScore {
    weight: u32,
    /// The negative logarithm of the unweighted score, in fixed point. It is never zero.
    logarithm: u64,
    /// The unweighted score, which is unique and breaks ties.
    unweighted: u64,
}

impl WeightedScore {
    /// A score that every other one beats.
    const NONE: Self = Self {
        weight: 0,
        logarithm: 1,
        unweighted: 0,
    };

    #[inline]
    fn new(weight: u32, unweighted: u64) -> Self {
        let logarithm = logarithm(unweighted);
        Self {
            weight,
            logarithm,
            unweighted,
        }
    }

    /// Whether this ratio is higher, by cross-multiplication.
    #[inline]
    fn beats(self, other: Self) -> bool {
        let own_product = u128::from(self.weight) * u128::from(other.logarithm);
        let other_product = u128::from(other.weight) * u128::from(self.logarithm);
        // `|` and `&` do not short-circuit, so the comparison needs no branch.
        (own_product > other_product)
            | ((own_product == other_product) & (self.unweighted > other.unweighted))
    }

    /// Whether this score is certain to beat that of a node with this weight and unweighted score.
    /// It uses only a lower bound on that node's logarithm.
    #[inline]
    fn surely_beats(self, weight: u32, unweighted: u64) -> bool {
        u128::from(self.weight) * u128::from(logarithm_min(unweighted))
            > u128::from(weight) * u128::from(self.logarithm)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scores_are_ordered_by_ratio_and_then_by_hash() {
        let ascending =
            [(1, 3, 9), (2, 4, 5), (3, 6, 6), (2, 3, 1)].map(|(weight, logarithm, unweighted)| {
                WeightedScore {
                    weight,
                    logarithm,
                    unweighted,
                }
            });
        for (rank, score) in ascending.iter().enumerate() {
            for (other_rank, other) in ascending.iter().enumerate() {
                assert_eq!(score.beats(*other), rank > other_rank);
            }
        }
    }

    #[test]
    fn node_is_skipped_only_if_its_bound_loses() {
        let unweighted = 1 << 63;
        let score = WeightedScore {
            weight: 3,
            logarithm: logarithm_min(unweighted),
            unweighted,
        };
        let skipped = [2, 3, 4].map(|weight| score.surely_beats(weight, unweighted));
        assert_eq!(skipped, [true, false, false]);
    }
}
