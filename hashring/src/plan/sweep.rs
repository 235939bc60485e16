//! One pass over the ranges of two placements, in order of position.
//!
//! Each placement's holders are carried from one range to the next. A new lookup for each range
//! would make the pass quadratic if a replica's node is far from the key, or does not exist.

use core::iter;

use super::{Change, Holders, Plan, Positions};
use crate::Ranged;

/// Yields the ranges from `position` on whose holders change. Adjacent ranges with the same holders
/// are merged.
pub(super) fn sweep<Old: Ranged, New: Ranged<Node = Old::Node>, const K: usize>(
    plan: &Plan<Old, New, K>,
    position: u32,
) -> impl Iterator<Item = Change<Old::Node, K>> {
    let mut old = Cursor::new(plan.old.pieces(position));
    let mut new = Cursor::new(plan.new.pieces(position));
    // The position of both cursors, or `None` after the last range.
    let mut position = Some(position);
    iter::from_fn(move || {
        let (old, new) = (old.as_mut()?, new.as_mut()?);
        let mut first = position?;
        loop {
            let (before, after) = (old.holders, new.holders);
            let last = old.last.min(new.last);

            position = last.checked_add(1);
            if let Some(next) = position {
                old.advance(next)?;
                new.advance(next)?;
                if old.holders == before && new.holders == after {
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
            first = position?;
        }
    })
}

/// The current range of one placement.
struct Cursor<I, Pieces, const K: usize> {
    /// The ranges after the current one.
    pieces: Pieces,
    holders: Holders<I, K>,
    /// The range's last position.
    last: u32,
}

impl<I, Pieces: Iterator<Item = (u32, Holders<I, K>)>, const K: usize> Cursor<I, Pieces, K> {
    /// Starts at the first range, if there is one.
    fn new(mut pieces: Pieces) -> Option<Self> {
        let (last, holders) = pieces.next()?;
        Some(Self {
            pieces,
            holders,
            last,
        })
    }

    /// Moves to `position`, which is in the current range or begins the next one. Returns `None` if
    /// the placement has no such range.
    #[inline]
    fn advance(&mut self, position: u32) -> Option<()> {
        if position > self.last {
            (self.last, self.holders) = self.pieces.next()?;
        }
        Some(())
    }
}
