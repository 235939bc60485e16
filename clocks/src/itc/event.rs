//! The `event` operation of interval tree clocks `[Almeida08]`. `fill` raises counters if that
//! simplifies the event tree, and otherwise `grow` increments one.
//!
//! A `Tree<bool>` is an id, whose `true` leaves are the parts of the interval that it owns. A
//! `Tree<u64>` is an event tree. Both are stored as leaves, from left to right. A leaf's `opens` is
//! the number of inner nodes whose leftmost leaf it is.
//!
//! For example, `((a, b), c)` has the `opens` 2, 0, 0. Each inner node halves its part of the
//! interval from 0 to 1. A member may raise counters only in the parts that its id owns, and
//! [`Stamp::event`](super::Stamp::event) must raise at least one.

use core::cmp::Reverse;

use super::EventError;
use super::tree::Tree;
use super::walk::{Depths, Stack, overlay};

/// The minimum and maximum event counter within one leaf of the id.
#[derive(Clone, Copy)]
struct CounterRange {
    lowest: u64,
    /// The maximum. For an owned leaf, `fill` and `grow` raise it to the leaf's new counter.
    highest: u64,
    /// The last leaf of the event tree that overlaps this leaf of the id.
    event_leaf: usize,
}

impl CounterRange {
    /// A range without counters, which the first counter replaces through `min` and `max`.
    const EMPTY: Self = Self {
        lowest: u64::MAX,
        highest: 0,
        event_leaf: 0,
    };
}

/// A subtree of the id that the left-to-right pass has completed.
#[derive(Clone, Copy, Default)]
struct Subtree {
    /// The number of inner nodes above it that start with it. Zero means that it is a right child,
    /// or the root.
    opens: u8,
    /// Its leaf index, if it is a single leaf that the id owns.
    owned: Option<u8>,
    /// The lowest counter in the parts of it that the id does not own.
    lowest: u64,
}

impl<const LEAVES: usize> Tree<u64, LEAVES> {
    /// Records an event for `id`.
    pub(super) fn event(&mut self, id: &Tree<bool, LEAVES>) -> Result<(), EventError> {
        if let Some(raised) = self.raise_owned_counters(id)? {
            *self = self.merge(&raised, Ord::max)?;
        }
        Ok(())
    }

    /// The new counters for the parts that `id` owns, with zeros elsewhere. Returns `None` if it
    /// was enough to increment one existing leaf in place.
    fn raise_owned_counters(
        &mut self,
        id: &Tree<bool, LEAVES>,
    ) -> Result<Option<Self>, EventError> {
        let mut ranges = [CounterRange::EMPTY; LEAVES];
        self.find_ranges(id, &mut ranges);
        fill(id, &mut ranges);

        let mut owned = ranges.iter().zip(id.values()).filter(|(_, owned)| **owned);
        // If `fill` raises no counter, `grow` must increment one.
        if owned.all(|(range, _)| range.highest == range.lowest) {
            let (new_leaves, index) = self.cheapest_to_grow(id, &ranges);
            let Some(range) = ranges.get_mut(index) else {
                return Ok(None);
            };
            range.highest = range.highest.checked_add(1).ok_or(EventError::Exhausted)?;
            // The owned part is exactly one leaf of the event tree, so the shape stays the same.
            // That leaf cannot become equal to a sibling leaf, or `fill` would have raised it.
            if new_leaves == 0 {
                if let Some(counter) = self.values_mut().get_mut(range.event_leaf) {
                    *counter = range.highest;
                }
                return Ok(None);
            }
        }

        // Build a tree with the shape of the id. The caller takes the pointwise maximum with it, so
        // the zeros change nothing.
        let mut raised = Self::empty();
        for ((opens, owned), range) in id.leaves().zip(&ranges) {
            raised.push(opens, if owned { range.highest } else { 0 })?;
        }
        Ok(Some(raised))
    }

    /// Computes the range of counters within each leaf of the id.
    fn find_ranges(&self, id: &Tree<bool, LEAVES>, ranges: &mut [CounterRange; LEAVES]) {
        // Number the leaves of both trees, so that the overlay says which ones overlap.
        let indexes = id.opens().iter().copied().zip(0_usize..);
        let leaves = self.leaves().zip(0_usize..);
        let leaves = leaves.map(|((opens, value), event_leaf)| (opens, (value, event_leaf)));
        for (_, (index, (value, event_leaf))) in overlay(indexes, leaves) {
            if let Some(range) = ranges.get_mut(index) {
                range.lowest = range.lowest.min(value);
                range.highest = range.highest.max(value);
                range.event_leaf = event_leaf;
            }
        }
    }

    /// Chooses the owned leaf to `grow`, as in the paper: the one that adds the fewest leaves, then
    /// the shallowest, then the rightmost. Returns the number of new leaves and the leaf's index.
    fn cheapest_to_grow(
        &self,
        id: &Tree<bool, LEAVES>,
        ranges: &[CounterRange; LEAVES],
    ) -> (u8, usize) {
        // Compute the depth of each leaf of the event tree.
        let mut leaf_depths = [0; LEAVES];
        let mut depths = Depths::<LEAVES>::new();
        for (depth, opens) in leaf_depths.iter_mut().zip(self.opens()) {
            *depth = depths.next(*opens);
        }

        let mut depths = Depths::<LEAVES>::new();
        // Each owned leaf of the id gets the cost `(new leaves, depth, Reverse(index))`, and the
        // least cost wins.
        let costs = id.leaves().zip(ranges).enumerate();
        let costs = costs.filter_map(|(index, ((opens, owned), range))| {
            let depth = depths.next(opens);
            // Where the id is deeper than the event tree, each extra level needs one new leaf.
            let leaf_depth = *leaf_depths.get(range.event_leaf)?;
            owned.then_some((depth.saturating_sub(leaf_depth), depth, Reverse(index)))
        });
        let (new_leaves, _, Reverse(index)) = costs.min().unwrap_or_default();
        (new_leaves, index)
    }
}

/// The paper's `fill`: raises the counters that the id owns as far as possible without adding
/// leaves.
///
/// If the id owns one child of a node, that child becomes a single leaf. Its value is the greater
/// of its own maximum and its sibling's minimum. Owned parts of the sibling are left out of that
/// minimum, because they are raised to the minimum of the rest themselves.
fn fill<const LEAVES: usize>(id: &Tree<bool, LEAVES>, ranges: &mut [CounterRange; LEAVES]) {
    let mut left_siblings = Stack::<Subtree, LEAVES>::new();
    for ((opens, owned), index) in id.leaves().zip(0..=u8::MAX) {
        let range = ranges.get(usize::from(index));
        let lowest = range.map_or(u64::MAX, |range| range.lowest);
        let mut subtree = Subtree {
            opens,
            owned: owned.then_some(index),
            lowest: if owned { u64::MAX } else { lowest },
        };

        // A right child completes its parent, so combine it with its left sibling.
        while subtree.opens == 0
            && let Some(left) = left_siblings.pop()
        {
            // At most one child is owned, because two owned children would be a single leaf.
            for (child, sibling) in [(left, subtree), (subtree, left)] {
                let index = child.owned.map(usize::from);
                if let Some(range) = index.and_then(|index| ranges.get_mut(index)) {
                    range.highest = range.highest.max(sibling.lowest);
                }
            }
            subtree = Subtree {
                opens: left.opens.saturating_sub(1),
                owned: None,
                lowest: left.lowest.min(subtree.lowest),
            };
        }
        left_siblings.push(subtree);
    }
}
