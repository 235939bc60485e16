//! A range of keys whose replicas differ between two placements.
//!
//! A `Plan` finds these ranges, and this module turns each into [`Move`]s by pairing the nodes that
//! gain the range with those that lose it. [`Holders`] are the up to `K` nodes that store a range.

use super::{Holders, Move, Positions};

/// A range of positions whose owners change, all in the same way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change<I, const K: usize> {
    pub(super) positions: Positions,
    /// The nodes that store the range in the old placement.
    pub(super) before: Holders<I, K>,
    /// The nodes that store the range in the new placement.
    pub(super) after: Holders<I, K>,
}

impl<I: Copy + PartialEq, const K: usize> Change<I, K> {
    /// Returns the move to the `index`-th node that gains the range, or `None` if there is no such
    /// node. Its source is the `index`-th node that loses the range. If there is none, because the
    /// range had fewer than `K` copies, the source is the old owner.
    pub(super) fn nth_move(&self, index: usize) -> Option<Move<I>> {
        let to = self.after.without(&self.before).nth(index)?;
        let from = self
            .nth_leaving(index)
            .or_else(|| self.before.iter().next())?;
        Some(Move {
            positions: self.positions,
            from,
            to,
        })
    }

    /// The `index`-th node that loses the range.
    pub(super) fn nth_leaving(&self, index: usize) -> Option<I> {
        self.before.without(&self.after).nth(index)
    }
}
