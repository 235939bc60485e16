//! A range whose owners differ between two placements.

use super::{Holders, Move, Positions};

/// A range of positions whose owners change, all in the same way.
#[derive(Clone, Copy, Debug)]
pub(super) struct Change<I, const K: usize> {
    pub(super) positions: Positions,
    pub(super) before: Holders<I, K>,
    pub(super) after: Holders<I, K>,
}

impl<I: Copy + PartialEq, const K: usize> Change<I, K> {
    /// The move to the `index`-th node that gains the range. Its source is the `index`-th node that
    /// loses the range. If there is none, because the range had fewer than `K` copies, the source
    /// is the old owner.
    pub(super) fn nth_move(&self, index: usize) -> Option<Move<I>> {
        let to = self.after.without(self.before).nth(index)?;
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
        self.before.without(self.after).nth(index)
    }
}
