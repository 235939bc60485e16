//! A naive rendezvous placement, which moves only the keys that it must.

use std::cmp::Reverse;
use std::iter;

use hashring::{Key, Placement, basis, hash};

/// Each node bids for the key, and the highest bid wins; the others follow in the order of their
/// bids.
pub(crate) struct Bids(pub(crate) Vec<u16>);

type Bid = (u64, Reverse<u16>);

impl Bids {
    fn highest_below(&self, key: Key, limit: Option<Bid>) -> Option<Bid> {
        let bids = self.0.iter().map(|node| {
            let drawn = hash::mix64(key.hash() ^ hash::mix64(!u64::from(*node)));
            (drawn, Reverse(*node))
        });
        bids.filter(|bid| limit.is_none_or(|limit| *bid < limit))
            .max()
    }
}

impl Placement for Bids {
    type Node = u16;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u16 {
        self.offers(key).next().expect("there is a node")
    }

    fn nodes(&self) -> impl Iterator<Item = u16> {
        self.0.iter().copied()
    }

    fn offers(&self, key: Key) -> impl Iterator<Item = u16> {
        let mut last = None;
        iter::from_fn(move || {
            last = Some(self.highest_below(key, last)?);
            last.map(|(_, Reverse(node))| node)
        })
    }
}
