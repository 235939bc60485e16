//! Searches for nodes on a ring. The table's `Census` ends those that cannot succeed.

use core::iter;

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
        let slot = self.find(position);
        self.holders_at(self.node_at(slot), slot, position, previous)
    }

    /// The slots of the points at or after `position`, with their gaps.
    pub(crate) fn slots_from(&self, position: u32) -> &[Point<I>] {
        let slots = self.used_slots();
        slots.get(self.find(position)..).unwrap_or_default()
    }

    /// The last position and the holders of each range, from the one that contains `position`.
    pub(crate) fn pieces<const K: usize>(
        &self,
        position: u32,
    ) -> impl Iterator<Item = (u32, Holders<I, K>)> {
        let slots = self.used_slots();
        let mut slot = slots.len() - self.slots_from(position).len();
        let (mut next, mut previous) = (Some(position), None);
        iter::from_fn(move || {
            let first = next?;
            let end = loop {
                match slots.get(slot) {
                    // A gap, or a point of the previous range.
                    Some(point) if point.position < first => slot += 1,
                    Some(point) => break *point,
                    None => break self.sentinel(),
                }
            };
            let (last, holders) = (
                end.position,
                self.holders_at(end.node, slot, first, previous),
            );
            (next, previous) = (last.checked_add(1), Some(holders));
            slot += 1;
            Some((last, holders))
        })
    }

    /// As `holders`, given the first slot whose point is at or after `position`, and its node.
    #[inline]
    fn holders_at<const K: usize>(
        &self,
        owner: I,
        slot: usize,
        position: u32,
        previous: Option<Holders<I, K>>,
    ) -> Holders<I, K> {
        // Where points coincide, the previous range has more than one candidate before this one's.
        let previous = previous.filter(|_| K > 1 && !self.is_shared(position.wrapping_sub(1)));
        // A gap only repeats the next candidate, so the gaps need not be skipped.
        let candidates = || {
            let slots = self.used_slots();
            let (before, after) = slots.split_at_checked(slot).unwrap_or((slots, &[]));
            after.iter().chain(before).map(|point| point.node)
        };
        Holders::walk(owner, candidates, self.census.node_count, previous)
    }
}
