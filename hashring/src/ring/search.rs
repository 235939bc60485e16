//! Searches for nodes on a ring. The table's `Census` ends those that cannot succeed.

use super::Point;
use super::table::Table;
use crate::plan::Holders;

/// The number of candidates that a search tries before it checks whether any node qualifies.
const OFFERS_BEFORE_CHECK: usize = 16;

impl<I: Copy + Ord, M: AsRef<[Point<I>]>> Table<I, M> {
    /// Every node at least once.
    pub(crate) fn roster(&self) -> impl Iterator<Item = I> {
        self.points()
            .take_while(|point| point.position <= self.census.roster_end)
            .map(|point| point.node)
    }

    /// The first node clockwise from `position` that qualifies.
    pub(crate) fn find_node(
        &self,
        position: u32,
        mut qualifies: impl FnMut(I) -> bool,
    ) -> Option<I> {
        for (tried, point) in self.points_from(position).enumerate() {
            if qualifies(point.node) {
                return Some(point.node);
            }
            if tried == OFFERS_BEFORE_CHECK && !self.roster().any(&mut qualifies) {
                break;
            }
        }
        None
    }

    /// The first `K` distinct nodes clockwise from `position`. `previous` are those from the point
    /// just before `position`, if the caller knows them.
    pub(crate) fn holders<const K: usize>(
        &self,
        position: u32,
        previous: Option<Holders<I, K>>,
    ) -> Holders<I, K> {
        // Where points coincide, the previous range has more than one candidate before this one's.
        let previous = previous.filter(|_| K > 1 && !self.is_shared(position.wrapping_sub(1)));
        let candidates = || self.points_from(position).map(|point| point.node);
        Holders::walk(
            self.node(position),
            candidates,
            self.census.node_count,
            previous,
        )
    }
}
