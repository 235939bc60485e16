//! Weighted rendezvous hashing.

use core::hint::select_unpredictable;

use super::Auction;
use super::logarithm::{logarithm, logarithm_min};
use crate::list::first_of;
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
/// A node's *bid* is its score for a key: a hash of both, scaled to between 0 and 1. Each node has
/// the lowest `-ln(bid) / weight` with a probability proportional to its weight
/// `[Schindelhauer05]`. Two nodes are compared by cross-multiplication, without a division. The
/// logarithm comes from a small table, which changes the shares by a relative error below 1 in
/// 5,000.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct WeightedRendezvous<I, M> {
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
        let first = first_of(list, |entry| entry.node)?;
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
        let auction = Auction::new(key);
        let (mut highest, mut owner) = (Bid::NONE, self.first);
        for entry in self.nodes.as_ref() {
            // Few bids come close to the highest so far, so a cheap bound avoids most logarithms.
            let plain = auction.bid(entry.node);
            if highest.surely_beats(entry.weight, plain) {
                continue;
            }
            let bid = Bid::new(entry.weight, plain);
            let beats = bid.beats(highest);
            owner = select_unpredictable(beats, entry.node, owner);
            highest = Bid {
                weight: select_unpredictable(beats, bid.weight, highest.weight),
                logarithm: select_unpredictable(beats, bid.logarithm, highest.logarithm),
                plain: select_unpredictable(beats, bid.plain, highest.plain),
            };
        }
        owner
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = I> {
        self.nodes.as_ref().iter().map(|entry| entry.node)
    }

    /// Each node once, by descending weighted bid. Each step rescans the list and needs no memory.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        let auction = Auction::new(key);
        let mut last: Option<Bid> = None;
        core::iter::from_fn(move || {
            let mut next: Option<(Bid, I)> = None;
            for entry in self.nodes.as_ref() {
                let bid = Bid::new(entry.weight, auction.bid(entry.node));
                if last.is_none_or(|last| last.beats(bid))
                    && next.is_none_or(|(highest, _)| bid.beats(highest))
                {
                    next = Some((bid, entry.node));
                }
            }
            let (bid, node) = next?;
            last = Some(bid);
            Some(node)
        })
    }
}

#[derive(Clone, Copy)]
struct Bid {
    weight: u32,
    logarithm: u64,
    /// The unweighted bid, which is unique and breaks ties.
    plain: u64,
}

impl Bid {
    /// A bid that every other one beats.
    const NONE: Self = Self {
        weight: 0,
        logarithm: 1,
        plain: 0,
    };

    #[inline]
    fn new(weight: u32, plain: u64) -> Self {
        let logarithm = logarithm(plain);
        Self {
            weight,
            logarithm,
            plain,
        }
    }

    #[inline]
    fn beats(self, other: Self) -> bool {
        let this = u128::from(self.weight) * u128::from(other.logarithm);
        let that = u128::from(other.weight) * u128::from(self.logarithm);
        (this > that) | ((this == that) & (self.plain > other.plain))
    }

    /// Whether this bid wins even against the lower bound of the other's logarithm.
    #[inline]
    fn surely_beats(self, weight: u32, plain: u64) -> bool {
        u128::from(self.weight) * u128::from(logarithm_min(plain))
            > u128::from(weight) * u128::from(self.logarithm)
    }
}
