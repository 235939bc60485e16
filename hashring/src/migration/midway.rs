//! A stopped migration as a placement.
//!
//! A migration moves keys from an old placement to a new one in the order of their positions, the
//! high 32 bits of their hashes. `Migration::stop` returns the state that it has reached as a
//! [`Midway`], which maps each key to the node that now has its data.

use core::cmp::Ordering;

use crate::plan::Holders;
use crate::{Key, Placement, Ranged, basis};

/// The ownership after a migration was stopped. Keys below some [position](Key::position) follow
/// the new placement, and all others the old one.
///
/// It is an ordinary placement, so a [`Plan`](crate::plan::Plan) can lead from it to any other,
/// such as the old placement or one without a node that has died.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Midway<Old, New> {
    pub(super) old: Old,
    pub(super) new: New,
    /// All positions below this one have moved to the new placement.
    pub(super) moved: u64,
}

impl<Old, New> Midway<Old, New> {
    /// The old placement and the new one.
    #[inline]
    #[must_use]
    pub fn into_parts(self) -> (Old, New) {
        (self.old, self.new)
    }

    fn has_moved(&self, position: u32) -> bool {
        u64::from(position) < self.moved
    }
}

impl<Old: Placement, New: Placement<Node = Old::Node>> Placement for Midway<Old, New> {
    type Node = Old::Node;
    /// The results depend on where the migration stopped, not just on the set of nodes.
    type Basis = basis::History;

    fn owner(&self, key: Key) -> Old::Node {
        if self.has_moved(key.position()) {
            self.new.owner(key)
        } else {
            self.old.owner(key)
        }
    }

    /// Yields the nodes of the old placement, then those that only the new one has.
    fn nodes(&self) -> impl Iterator<Item = Old::Node> {
        let added = self.new.nodes();
        let added = added.filter(|node| !self.old.nodes_with_repeats().any(|old| old == *node));
        self.old.nodes().chain(added)
    }

    fn nodes_with_repeats(&self) -> impl Iterator<Item = Old::Node> {
        self.old
            .nodes_with_repeats()
            .chain(self.new.nodes_with_repeats())
    }

    /// The key's candidates in the placement that applies to it, followed by the nodes of both.
    fn offers(&self, key: Key) -> impl Iterator<Item = Old::Node> {
        let has_moved = self.has_moved(key.position());
        // The two iterators have different types, so both are chained, and one of them is empty.
        let new = has_moved.then(|| self.new.offers(key));
        let old = (!has_moved).then(|| self.old.offers(key));
        new.into_iter()
            .flatten()
            .chain(old.into_iter().flatten())
            .chain(self.nodes())
    }

    /// The nodes that store the key in the new placement if it has moved, and otherwise in the old
    /// one. No other node has the data, so none is added even if there are fewer nodes than copies.
    fn holders<const K: usize>(&self, key: Key) -> Holders<Old::Node, K> {
        if self.has_moved(key.position()) {
            self.new.holders(key)
        } else {
            self.old.holders(key)
        }
    }
}

impl<Old: Ranged, New: Ranged<Node = Old::Node>> Ranged for Midway<Old, New> {
    /// Returns the end of the range that contains `position`. A range of the new placement is cut
    /// off where the migration stopped.
    fn piece_end(&self, position: u32) -> u32 {
        if self.has_moved(position) {
            // `moved > position`, so it is not 0. It is at most 2^32, so `moved - 1` fits.
            let last = u32::try_from(self.moved.saturating_sub(1)).unwrap_or(u32::MAX);
            return self.new.piece_end(position).min(last);
        }
        self.old.piece_end(position)
    }

    fn holders_after<const K: usize>(
        &self,
        previous: Holders<Old::Node, K>,
        position: u32,
    ) -> Holders<Old::Node, K> {
        match u64::from(position).cmp(&self.moved) {
            Ordering::Less => self.new.holders_after(previous, position),
            // The previous range belongs to the other placement.
            Ordering::Equal => self.old.holders(Key::at(position)),
            Ordering::Greater => self.old.holders_after(previous, position),
        }
    }
}
