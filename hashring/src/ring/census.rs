//! What a ring knows of its nodes, so that a search for a node that does not exist ends early.
//!
//! A ring has no list of nodes. Without a [`Census`], only a walk over all points would show that
//! there is no third node, or none in another zone.

use super::Point;

/// The number of a ring's nodes, and an arc on which all of them appear.
#[derive(Clone, Copy, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(crate) struct Census {
    pub(crate) node_count: usize,
    /// Every node has a point at or before this position. With `n` equal nodes, about `n * ln(n)`
    /// points are there. A removal does not lower it.
    pub(super) roster_end: u32,
}

impl Census {
    /// Counts the nodes of points that are grouped by node.
    pub(super) fn of<I: PartialEq>(mut points: &[Point<I>]) -> Self {
        let mut census = Self::default();
        let mut position_min = u32::MAX;
        while let [point, rest @ ..] = points {
            position_min = position_min.min(point.position);
            if rest.first().is_none_or(|next| next.node != point.node) {
                census.add(position_min);
                position_min = u32::MAX;
            }
            points = rest;
        }
        census
    }

    /// Counts a new node, given the lowest position of its points.
    pub(super) fn add(&mut self, position_min: u32) {
        self.node_count += 1;
        self.roster_end = self.roster_end.max(position_min);
    }
}
