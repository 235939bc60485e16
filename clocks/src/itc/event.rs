//! The paper's `event` operation: `fill` simplifies the event tree if it can, and otherwise `grow`
//! increments a counter.

use core::cmp::Reverse;

use super::EventError;
use super::tree::Tree;
use super::walk::{Depths, Stack, overlay};

/// The minimum and maximum event counter within one leaf of the id.
#[derive(Clone, Copy)]
struct Piece {
    lowest: u64,
    highest: u64,
    /// The last leaf of the event tree that overlaps this leaf of the id.
    leaf: usize,
}

impl Piece {
    const UNSEEN: Self = Self {
        lowest: u64::MAX,
        highest: 0,
        leaf: 0,
    };
}

/// A subtree of the id that the left-to-right pass has completed.
#[derive(Clone, Copy, Default)]
struct Part {
    /// The number of consecutive ancestors, from its parent up, in whose left half it lies.
    opens: u8,
    /// Its leaf index, if it is a single leaf that the id owns.
    owned: Option<u8>,
    /// The lowest counter in the parts of it that the id does not own.
    lowest: u64,
}

impl<const LEAVES: usize> Tree<u64, LEAVES> {
    /// Records an event for `id`.
    pub(super) fn event(&mut self, id: &Tree<bool, LEAVES>) -> Result<(), EventError> {
        if let Some(counted) = self.count(id)? {
            *self = self.merge(&counted, Ord::max)?;
        }
        Ok(())
    }

    /// The new counters for the parts that `id` owns, with zeros elsewhere. Returns `None` if it
    /// was enough to increment one existing leaf in place.
    fn count(&mut self, id: &Tree<bool, LEAVES>) -> Result<Option<Self>, EventError> {
        let mut pieces = [Piece::UNSEEN; LEAVES];
        self.survey(id, &mut pieces);
        fill(id, &mut pieces);
        let mut owned = pieces.iter().zip(id.values()).filter(|(_, owned)| **owned);
        if owned.all(|(piece, _)| piece.highest == piece.lowest) {
            let (new_leaves, place) = self.cheapest(id, &pieces);
            let Some(piece) = pieces.get_mut(place) else {
                return Ok(None);
            };
            piece.highest = piece.highest.checked_add(1).ok_or(EventError::Exhausted)?;
            if new_leaves == 0 {
                if let Some(counter) = self.values_mut().get_mut(piece.leaf) {
                    *counter = piece.highest;
                }
                return Ok(None);
            }
        }
        let mut counted = Self::empty();
        for ((opens, owned), piece) in id.leaves().zip(&pieces) {
            counted.push(opens, if owned { piece.highest } else { 0 })?;
        }
        Ok(Some(counted))
    }

    /// Computes the range of counters within each leaf of the id.
    fn survey(&self, id: &Tree<bool, LEAVES>, pieces: &mut [Piece; LEAVES]) {
        let places = id.opens().iter().copied().zip(0_usize..);
        let leaves = self.leaves().zip(0_usize..);
        let leaves = leaves.map(|((opens, value), leaf)| (opens, (value, leaf)));
        for (_, (place, (value, leaf))) in overlay(places, leaves) {
            if let Some(piece) = pieces.get_mut(place) {
                piece.lowest = piece.lowest.min(value);
                piece.highest = piece.highest.max(value);
                piece.leaf = leaf;
            }
        }
    }

    /// Chooses the owned leaf to `grow`, as in the paper: the one that adds the fewest leaves, then
    /// the shallowest, then the rightmost. Returns the number of new leaves and the leaf's index.
    fn cheapest(&self, id: &Tree<bool, LEAVES>, pieces: &[Piece; LEAVES]) -> (u8, usize) {
        let mut leaf_depths = [0; LEAVES];
        let mut depths = Depths::<LEAVES>::new();
        for (depth, opens) in leaf_depths.iter_mut().zip(self.opens()) {
            *depth = depths.next(*opens);
        }
        let mut depths = Depths::<LEAVES>::new();
        let costs = id.leaves().zip(pieces).enumerate();
        let costs = costs.filter_map(|(place, ((opens, owned), piece))| {
            let depth = depths.next(opens);
            let leaf_depth = *leaf_depths.get(piece.leaf)?;
            owned.then_some((depth.saturating_sub(leaf_depth), depth, Reverse(place)))
        });
        let (new_leaves, _, Reverse(place)) = costs.min().unwrap_or_default();
        (new_leaves, place)
    }
}

/// The paper's `fill`: raises the counters that the id owns as far as possible without adding
/// leaves.
///
/// If the id owns one child of a node, that child becomes a single leaf. Its value is the greater
/// of its own maximum and its sibling's minimum. Owned parts of the sibling are left out of that
/// minimum, because they are raised to the minimum of the rest themselves.
fn fill<const LEAVES: usize>(id: &Tree<bool, LEAVES>, pieces: &mut [Piece; LEAVES]) {
    let mut waiting = Stack::<Part, LEAVES>::new();
    for ((opens, owned), place) in id.leaves().zip(0..=u8::MAX) {
        let piece = pieces.get(usize::from(place));
        let lowest = piece.map_or(u64::MAX, |piece| piece.lowest);
        let mut part = Part {
            opens,
            owned: owned.then_some(place),
            lowest: if owned { u64::MAX } else { lowest },
        };
        while part.opens == 0
            && let Some(left) = waiting.pop()
        {
            // At most one child is owned, because two owned children would be a single leaf.
            for (half, other) in [(left, part), (part, left)] {
                let place = half.owned.map(usize::from);
                if let Some(piece) = place.and_then(|place| pieces.get_mut(place)) {
                    piece.highest = piece.highest.max(other.lowest);
                }
            }
            part = Part {
                opens: left.opens.saturating_sub(1),
                owned: None,
                lowest: left.lowest.min(part.lowest),
            };
        }
        waiting.push(part);
    }
}
