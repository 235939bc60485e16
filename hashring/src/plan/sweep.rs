//! One pass over the ranges of two placements, in order of position.
//!
//! Each placement's holders are carried from one range to the next. A new lookup for each range
//! would make the pass quadratic if a replica's node is far from the key, or does not exist.

use super::{Change, Holders, Plan, Positions};
use crate::{Key, Ranged};

/// Yields the ranges whose holders change. Adjacent ranges with the same holders are merged.
pub(super) struct Sweep<'a, Old: Ranged, New: Ranged, const K: usize> {
    old: Cursor<'a, Old, K>,
    new: Cursor<'a, New, K>,
    /// The position of both cursors, or `None` after the last range.
    position: Option<u32>,
}

impl<'a, Old: Ranged, New: Ranged, const K: usize> Sweep<'a, Old, New, K> {
    pub(super) fn new(plan: &'a Plan<Old, New, K>, position: u32) -> Self {
        Self {
            old: Cursor::new(&plan.old, position),
            new: Cursor::new(&plan.new, position),
            position: Some(position),
        }
    }
}

impl<Old: Ranged, New: Ranged<Node = Old::Node>, const K: usize> Iterator
    for Sweep<'_, Old, New, K>
{
    type Item = Change<Old::Node, K>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut first = self.position?;
        loop {
            let before = self.old.holders;
            let after = self.new.holders;
            let last = self.old.last.min(self.new.last);

            self.position = last.checked_add(1);
            if let Some(next) = self.position {
                self.old.advance(next);
                self.new.advance(next);
                if self.old.holders == before && self.new.holders == after {
                    continue;
                }
            }

            if !before.same_nodes(after) {
                return Some(Change {
                    positions: Positions { first, last },
                    before,
                    after,
                });
            }
            first = self.position?;
        }
    }
}

/// The current range of one placement.
struct Cursor<'a, P: Ranged, const K: usize> {
    placement: &'a P,
    holders: Holders<P::Node, K>,
    /// The range's last position. It is never before the cursor, whatever the placement returns, so
    /// the sweep always ends.
    last: u32,
}

impl<'a, P: Ranged, const K: usize> Cursor<'a, P, K> {
    fn new(placement: &'a P, position: u32) -> Self {
        Self {
            placement,
            holders: placement.holders(Key::at(position)),
            last: placement.piece_end(position).max(position),
        }
    }

    /// Moves to `position`, which is in the current range or begins the next one.
    fn advance(&mut self, position: u32) {
        if position > self.last {
            self.holders = self.placement.holders_after(self.holders, position);
            self.last = self.placement.piece_end(position).max(position);
        }
    }
}
