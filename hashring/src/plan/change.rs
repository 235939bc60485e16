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
    /// Pairs the joining node with this index with the leaving node with the same index.
    pub(super) fn moved(&self, index: usize) -> Option<Move<I>> {
        let to = self.after.without(self.before).nth(index)?;
        let from = self.dropped(index).or_else(|| self.before.iter().next())?;
        Some(Move {
            positions: self.positions,
            from,
            to,
        })
    }

    pub(super) fn dropped(&self, index: usize) -> Option<I> {
        self.before.without(self.after).nth(index)
    }
}
