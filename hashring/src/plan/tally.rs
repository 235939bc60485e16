//! The number of positions that each node gains, or loses, in one pass of `Plan::least`.
//!
//! Without an allocator only a fixed number of nodes can be counted at once. A [`Tally`] keeps
//! those with the smallest identifiers, and tells where the next pass has to continue.

use core::mem::swap;

use heapless::Vec;

const NODES_PER_PASS: usize = 16;

/// Exact sums for the smallest of the nodes that were added.
pub(super) struct Tally<I> {
    /// In ascending order of the nodes.
    sums: Vec<(I, u64), NODES_PER_PASS>,
    /// The smallest node that did not fit.
    omitted: Option<I>,
}

impl<I: Copy + Ord> Tally<I> {
    pub(super) const fn new() -> Self {
        Self {
            sums: Vec::new(),
            omitted: None,
        }
    }

    pub(super) fn add(&mut self, node: I, positions: u64) {
        // A new node shifts the larger ones up. A node that drops out is larger than all that
        // stay, so it never returns with a partial sum.
        let mut carried = (node, positions);
        for entry in &mut self.sums {
            if entry.0 == node {
                entry.1 += positions;
                return;
            }
            if entry.0 > node {
                swap(entry, &mut carried);
            }
        }
        if let Err((dropped, _)) = self.sums.push(carried) {
            self.omitted = Some(self.omitted.map_or(dropped, |node| node.min(dropped)));
        }
    }

    /// Adds up the smaller sum of each node that is in both tallies.
    pub(super) fn overlap(&self, other: &Self) -> u64 {
        let common = self.sums.iter().filter_map(|(node, sum)| {
            let (_, other_sum) = other.sums.iter().find(|entry| entry.0 == *node)?;
            Some(*sum.min(other_sum))
        });
        common.sum()
    }

    /// A lower bound on the nodes that were added to both tallies and that `overlap` missed, or
    /// `None` if there can be no such node.
    pub(super) fn resume_at(&self, other: &Self) -> Option<I> {
        let omitted = match (self.omitted, other.omitted) {
            (Some(own), Some(theirs)) => own.min(theirs),
            (own, theirs) => own.or(theirs)?,
        };
        Some(self.first_from(omitted)?.max(other.first_from(omitted)?))
    }

    fn first_from(&self, node_min: I) -> Option<I> {
        let mut nodes = self.sums.iter().map(|(node, _)| *node);
        nodes.find(|node| *node >= node_min).or(self.omitted)
    }
}
