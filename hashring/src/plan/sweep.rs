//! One pass over the ranges of two placements, in order of position.
//!
//! Each placement's holders are carried from one range to the next. A new lookup for each range
//! would make the pass quadratic if a replica's node is far from the key, or does not exist.

use core::iter;

use super::shared::unchanged_until;
use super::{Change, Holders, Plan, Positions};
use crate::Ranged;

/// After this many unchanged ranges in a row, the pass tries to skip ahead. An attempt costs as
/// much as a few ranges, so it does not pay where changes are dense.
const RANGES_BEFORE_SKIP: u32 = 8;

/// Yields the ranges from `position` on whose holders change. Adjacent ranges with the same holders
/// are merged.
pub(super) fn sweep<Old: Ranged, New: Ranged<Node = Old::Node>, const K: usize>(
    plan: &Plan<Old, New, K>,
    position: u32,
) -> impl Iterator<Item = Change<Old::Node, K>> {
    let mut old = cursor_at(&plan.old, position);
    let mut new = cursor_at(&plan.new, position);
    // The position of both cursors, or `None` after the last range.
    let mut position = Some(position);
    iter::from_fn(move || {
        let (old, new) = (old.as_mut()?, new.as_mut()?);
        let mut first = position.take()?;
        let mut unchanged = 0_u32;
        loop {
            let (before, after) = (old.holders, new.holders);
            let last = old.last.min(new.last);
            // Each cursor whose range ends here moves on.
            let has_next = (old.last > last || old.advance()) && (new.last > last || new.advance());
            let next = has_next.then_some(last.wrapping_add(1));

            if before.same_nodes(after) {
                first = next?;
                unchanged = unchanged.wrapping_add(1);
                // A failed attempt may have read a long arc with fewer than `K` nodes. It is not
                // repeated before the next change, which keeps the pass linear.
                if unchanged == RANGES_BEFORE_SKIP
                    && let Some(end) = unchanged_until(plan, first)
                {
                    *old = cursor_at(&plan.old, end)?;
                    *new = cursor_at(&plan.new, end)?;
                    unchanged = 0;
                }
            } else if !has_next || old.holders != before || new.holders != after {
                position = next;
                return Some(Change {
                    positions: Positions { first, last },
                    before,
                    after,
                });
            }
        }
    })
}

/// Returns a cursor at the range that contains `position`, if there is one.
// This runs rarely, and would make the pass too large to be inlined into its caller's loop.
#[inline(never)]
fn cursor_at<P: Ranged, const K: usize>(
    placement: &P,
    position: u32,
) -> Option<Cursor<P::Node, impl Iterator<Item = Piece<P::Node, K>>, K>> {
    let mut pieces = placement.pieces(position);
    let (last, holders) = pieces.next()?;
    Some(Cursor {
        pieces,
        holders,
        last,
    })
}

/// The last position and the holders of a range.
type Piece<I, const K: usize> = (u32, Holders<I, K>);

/// The current range of one placement.
struct Cursor<I, Pieces, const K: usize> {
    /// The ranges after the current one.
    pieces: Pieces,
    holders: Holders<I, K>,
    /// The range's last position.
    last: u32,
}

impl<I, Pieces: Iterator<Item = Piece<I, K>>, const K: usize> Cursor<I, Pieces, K> {
    /// Moves to the next range. Returns `false` if there is none.
    #[inline]
    fn advance(&mut self) -> bool {
        let Some(piece) = self.pieces.next() else {
            return false;
        };
        (self.last, self.holders) = piece;
        true
    }
}
