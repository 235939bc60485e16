//! The paper's `event` operation: `fill` simplifies the event tree if it can, and otherwise `grow`
//! increments a counter.

use core::cmp::Reverse;

use super::EventError;
use super::tree::Tree;
use super::walk::{Depths, Stack, overlay};

/// The minimum and maximum event counter within one leaf of the id.
#[derive(Clone, Copy)]
struct CounterRange {
    lowest: u64,
    highest: u64,
    /// The last leaf of the event tree that overlaps this leaf of the id.
    leaf: usize,
}

impl CounterRange {
    const UNSEEN: Self = Self {
        lowest: u64::MAX,
        highest: 0,
        leaf: 0,
    };
}

/// A subtree of the id that the left-to-right pass has completed.
#[derive(Clone, Copy, Default)]
struct Subtree {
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
        let mut ranges = [CounterRange::UNSEEN; LEAVES];
        self.find_ranges(id, &mut ranges);
        fill(id, &mut ranges);
        let mut owned = ranges.iter().zip(id.values()).filter(|(_, owned)| **owned);
        if owned.all(|(range, _)| range.highest == range.lowest) {
            let (new_leaves, index) = self.cheapest(id, &ranges);
            let Some(range) = ranges.get_mut(index) else {
                return Ok(None);
            };
            range.highest = range.highest.checked_add(1).ok_or(EventError::Exhausted)?;
            if new_leaves == 0 {
                if let Some(counter) = self.values_mut().get_mut(range.leaf) {
                    *counter = range.highest;
                }
                return Ok(None);
            }
        }
        let mut counted = Self::empty();
        for ((opens, owned), range) in id.leaves().zip(&ranges) {
            counted.push(opens, if owned { range.highest } else { 0 })?;
        }
        Ok(Some(counted))
    }

    /// Computes the range of counters within each leaf of the id.
    fn find_ranges(&self, id: &Tree<bool, LEAVES>, ranges: &mut [CounterRange; LEAVES]) {
        let indexes = id.opens().iter().copied().zip(0_usize..);
        let leaves = self.leaves().zip(0_usize..);
        let leaves = leaves.map(|((opens, value), leaf)| (opens, (value, leaf)));
        for (_, (index, (value, leaf))) in overlay(indexes, leaves) {
            if let Some(range) = ranges.get_mut(index) {
                range.lowest = range.lowest.min(value);
                range.highest = range.highest.max(value);
                range.leaf = leaf;
            }
        }
    }

    /// Chooses the owned leaf to `grow`, as in the paper: the one that adds the fewest leaves, then
    /// the shallowest, then the rightmost. Returns the number of new leaves and the leaf's index.
    fn cheapest(&self, id: &Tree<bool, LEAVES>, ranges: &[CounterRange; LEAVES]) -> (u8, usize) {
        let mut leaf_depths = [0; LEAVES];
        let mut depths = Depths::<LEAVES>::new();
        for (depth, opens) in leaf_depths.iter_mut().zip(self.opens()) {
            *depth = depths.next(*opens);
        }
        let mut depths = Depths::<LEAVES>::new();
        let costs = id.leaves().zip(ranges).enumerate();
        let costs = costs.filter_map(|(index, ((opens, owned), range))| {
            let depth = depths.next(opens);
            let leaf_depth = *leaf_depths.get(range.leaf)?;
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
    let mut waiting = Stack::<Subtree, LEAVES>::new();
    for ((opens, owned), index) in id.leaves().zip(0..=u8::MAX) {
        let range = ranges.get(usize::from(index));
        let lowest = range.map_or(u64::MAX, |range| range.lowest);
        let mut subtree = Subtree {
            opens,
            owned: owned.then_some(index),
            lowest: if owned { u64::MAX } else { lowest },
        };
        while subtree.opens == 0
            && let Some(left) = waiting.pop()
        {
            // At most one child is owned, because two owned children would be a single leaf.
            for (half, other) in [(left, subtree), (subtree, left)] {
                let index = half.owned.map(usize::from);
                if let Some(range) = index.and_then(|index| ranges.get_mut(index)) {
                    range.highest = range.highest.max(other.lowest);
                }
            }
            subtree = Subtree {
                opens: left.opens.saturating_sub(1),
                owned: None,
                lowest: left.lowest.min(subtree.lowest),
            };
        }
        waiting.push(subtree);
    }
}
