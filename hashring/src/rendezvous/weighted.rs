//! Bids of nodes that take more keys than others.

use core::hint::select_unpredictable;

use super::Auction;
use super::logarithm::{logarithm, logarithm_min};
use crate::list::first_of;
use crate::{Identifier, Key, Placement, Refused, Weighted, basis};

/// Nodes with shares in proportion to their weights; the one with the highest weighted bid has the key.
///
/// When a weight changes, only that node wins or loses keys. Weights cost no memory and may be anything from 1 to 2^32 - 1.
/// With equal weights every key has the same owner as with [`Rendezvous`](super::Rendezvous), so that weights can be introduced
/// later.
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
/// # How
///
/// If `-ln(bid)` is divided by the weight, the lowest result belongs to each node with a probability in proportion to its weight
/// `[Schindelhauer05]`, when bids go from 0 to 1. Two nodes are compared without a division: each weight is multiplied by the
/// other's logarithm. That comes from a small table and shifts shares by less than 1 in 5,000 of themselves.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct WeightedRendezvous<I, M> {
    first: I,
    pub(crate) nodes: M,
}

impl<I: Identifier, M: AsRef<[Weighted<I>]>> WeightedRendezvous<I, M> {
    /// The nodes of this list, in any order. It is compared with itself for duplicates, which takes time in proportion to the
    /// square of its length.
    ///
    /// # Errors
    ///
    /// [`Refused::NoNodes`] if the list is empty, [`Refused::Duplicate`] if two nodes in it have the same number,
    /// [`Refused::ZeroWeight`] if one has no share.
    pub fn new(nodes: M) -> Result<Self, Refused<I>> {
        let list = nodes.as_ref();
        let first = first_of(list, |entry| entry.node)?;
        match list.iter().find(|entry| entry.weight == 0) {
            Some(entry) => Err(Refused::ZeroWeight(entry.node)),
            None => Ok(Self { first, nodes }),
        }
    }

    /// The list, to change it and to build the next placement from it.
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
            // Few bids come near the highest one so far, so most logarithms need not be known exactly.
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

    /// All nodes by falling weighted bid, each once. Each step looks at all of them again and needs no memory.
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
    /// Decides between equal ratios. No two nodes have the same.
    plain: u64,
}

impl Bid {
    /// Any other beats it.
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

    /// Whether this beats a bid even if that had a lower logarithm than it has.
    #[inline]
    fn surely_beats(self, weight: u32, plain: u64) -> bool {
        u128::from(self.weight) * u128::from(logarithm_min(plain))
            > u128::from(weight) * u128::from(self.logarithm)
    }
}
