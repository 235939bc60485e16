//! Consistent hashing on a ring with virtual nodes, which are called points here.
//!
//! With `hash(key) % nodes`, nearly every key moves when a node joins or leaves. On a ring, keys
//! and nodes are hashed onto the same circle, and each key belongs to the next node. A node that
//! leaves passes its keys to its successor, and all other keys stay `[Karger97]`. One point per
//! node would divide the circle unevenly, and would move all keys of a lost node to one other. So
//! each node has many points.
//!
//! # How many points
//!
//! More points give a more even load. The second column is the number of points per node that keeps
//! the busiest of equal nodes within 1.10 times the average load, for nine in ten sets of nodes.
//! The third is the memory that this takes, as given by [`slots`] for identifiers of up to 32 bits.
//! The last is the busiest node's load factor with only 160 points per node.
//!
//! | nodes | points | memory | with 160 |
//! |---|---|---|---|
//! | 3 | 320 | 15 kB | 1.12 |
//! | 10 | 640 | 102 kB | 1.18 |
//! | 100 | 1,024 | 1.6 MB | 1.25 |
//! | 1,000 | 1,536 | 25 MB | 1.33 |
//!
//! (The test `table_of_points_is_true` measures them.)
//!
//! # Bounds
//!
//! The points are stored in an order-preserving hash table `[Amble74]`, so a lookup compares a few
//! adjacent slots, for any number of nodes. Adding or removing a node takes time proportional to
//! its own points. Even with adversarial identifiers, a lookup takes at most a binary search, and a
//! change moves all points at most once per point added or removed.
//!
//! # Limits
//!
//! It is not compatible with the rings of other programs; use [`ketama`](crate::ketama) for that.
//! It does not know which nodes are up. If the owner is down, fall back to the key's next candidate
//! ([`offers`](Placement::offers)), or use [`replicas`](crate::replicas).

mod census;
mod point;
mod search;
mod sort;
pub(crate) mod table;

use core::fmt;
use core::num::NonZeroU16;

use crate::plan::Holders;
use crate::{Identifier, Key, Placement, Ranged, Refused, Weighted, basis};

use census::Census;
pub use point::Point;
use point::Positions;
use table::Table;

/// A consistent-hashing ring in the memory `M`: an array, a `Vec` or a borrowed slice.
///
/// Two rings are equal if they have the same nodes, weights and points per unit of weight,
/// regardless of their history. All machines must use the same number of points per unit of weight.
///
/// ```
/// use core::num::NonZeroU16;
/// use hashring::ring::{Point, Ring, slots};
/// use hashring::{Key, Placement, Weighted};
///
/// const POINTS: NonZeroU16 = NonZeroU16::new(320).unwrap();
/// // With weights, Rust cannot infer the type of the identifiers, so name it here.
/// let memory = vec![Point::<u8>::default(); slots(4 * 320)];
///
/// // Node 3 takes twice as much as the others.
/// let nodes = [Weighted::new(1, 1), Weighted::new(2, 1), Weighted::new(3, 2)];
/// let mut ring = Ring::new(memory, POINTS, nodes)?;
/// let key = Key::from("user:42");
/// let owner = ring.owner(key);
///
/// // Its keys go to the others, and come back with it.
/// let weight = ring.weight(owner).unwrap();
/// ring.remove(owner)?;
/// assert_ne!(ring.owner(key), owner);
/// ring.insert(Weighted::new(owner, weight))?;
/// assert_eq!(ring.owner(key), owner);
/// # Ok::<(), hashring::Refused<u8>>(())
/// ```
#[doc(alias("HashRing", "consistent hashing"))]
#[derive(Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ring<I, M>
where
    I: Identifier,
    M: AsRef<[Point<I>]>,
{
    /// The number of points per unit of weight.
    points: NonZeroU16,
    table: Table<I, M>,
}

/// The recommended number of slots for a ring with `points` points: two per point.
///
/// The minimum is one more slot than points, with slower lookups and changes. More than the
/// recommended number gains nothing. Leave room for future nodes.
#[must_use]
pub const fn slots(points: usize) -> usize {
    points.saturating_mul(2).saturating_add(1)
}

impl<I: Identifier, M: AsRef<[Point<I>]>> Ring<I, M> {
    /// Wraps a sorted list of [`points`](Self::points), for example one that was computed at build
    /// time and stays in flash.
    ///
    /// `points` is the number per unit of weight with which the list was made. Returns `None`
    /// unless the list is exactly the points of some nodes, in order, which is checked with one
    /// lookup per point.
    ///
    /// Such a ring has no unused slots. It takes half the memory, and a lookup takes a short binary
    /// search.
    #[must_use]
    pub fn stored(memory: M, points: NonZeroU16) -> Option<Self> {
        let table = Table::sorted(memory)?;
        let mut ring = Self { points, table };

        // Each node must have its points from number 0 on, for a whole number of units of weight.
        let mut verified = 0;
        let mut census = Census::default();
        for node in ring.nodes() {
            let mut position_min = u32::MAX;
            let point_count = points_of(node, u32::MAX)
                .take_while(|point| ring.table.contains(*point))
                .inspect(|point| position_min = position_min.min(point.position))
                .count();
            if point_count % usize::from(points.get()) != 0 {
                return None;
            }
            verified += point_count;
            census.add(position_min);
        }
        ring.table.census = census;

        // If any point was not counted, it is not part of a node's sequence.
        (verified == ring.table.len()).then_some(ring)
    }

    /// All points, in the order of their positions.
    pub fn points(&self) -> impl Iterator<Item = Point<I>> {
        self.table.points()
    }

    /// The number of points per unit of weight.
    #[inline]
    #[must_use]
    pub const fn points_per_share(&self) -> NonZeroU16 {
        self.points
    }

    /// The number of points.
    #[must_use]
    pub fn point_count(&self) -> usize {
        self.table.len()
    }

    /// Whether `node` is on the ring.
    #[must_use]
    pub fn contains(&self, node: I) -> bool {
        // Every node on the ring has its point number 0.
        let position = Positions::of(node.into()).at(0);
        self.table.contains(Point::new(position, node))
    }

    /// The weight of `node`, or `None` if it is not on the ring. This takes one lookup per unit of
    /// weight.
    #[must_use]
    pub fn weight(&self, node: I) -> Option<u32> {
        let positions = Positions::of(node.into());
        // The weight is not stored, so look up the first point of each unit until one is missing.
        let weight_units = (0..=u32::MAX)
            .step_by(usize::from(self.points.get()))
            .take_while(|first| {
                let position = positions.at(*first);
                self.table.contains(Point::new(position, node))
            });
        u32::try_from(weight_units.count())
            .ok()
            .filter(|weight| *weight > 0)
    }

    /// Returns the number of points of `node`, with `points` per unit of weight. Fails if the
    /// weight is zero or the product overflows.
    fn points_for(points: NonZeroU16, node: Weighted<I>) -> Result<u32, Refused<I>> {
        match node.weight.checked_mul(u32::from(points.get())) {
            Some(0) => Err(Refused::ZeroWeight(node.node)),
            Some(point_count) => Ok(point_count),
            None => Err(Refused::Overweight),
        }
    }

    /// Returns `slots + point_count`, the number of slots needed after adding those points. Fails
    /// on overflow.
    fn slots_needed(slots: usize, point_count: u32) -> Result<usize, Refused<I>> {
        let point_count = usize::try_from(point_count).ok();
        let needed = point_count.and_then(|point_count| slots.checked_add(point_count));
        needed.ok_or(Refused::Overweight)
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]> + AsMut<[Point<I>]>> Ring<I, M> {
    /// Builds a ring of these nodes, in any order, with `points` points per unit of weight.
    ///
    /// [`slots`] gives the recommended size of `memory`, whose contents are overwritten.
    ///
    /// # Errors
    ///
    /// [`Refused::NoNodes`], [`Refused::Duplicate`], [`Refused::ZeroWeight`],
    /// [`Refused::Overweight`], or [`Refused::NoRoom`] with the minimum size.
    pub fn new(
        memory: M,
        points: NonZeroU16,
        nodes: impl IntoIterator<Item = impl Into<Weighted<I>>>,
    ) -> Result<Self, Refused<I>> {
        let slot_count = memory.as_ref().len();
        // `nodes` can be iterated only once, so the slots are counted while the table consumes the
        // points. `needed` is that count, or the first error. The table needs one slot more than it
        // has points, so 1 means that there are no nodes.
        let mut needed = Ok(1);
        let counted = nodes.into_iter().map_while(|node| {
            let node = node.into();
            let point_count = Self::points_for(points, node);
            needed = point_count.and_then(|point_count| Self::slots_needed(needed?, point_count));
            // Points that do not fit are counted but not computed, because a large weight has
            // billions.
            let has_room = needed.ok()? <= slot_count;
            Some((node.node, if has_room { point_count.ok()? } else { 0 }))
        });
        let built = Table::new(
            memory,
            counted.flat_map(|(node, point_count)| points_of(node, point_count)),
        );

        // The table only saw the points that fit, so the errors from counting take precedence.
        match needed? {
            1 => Err(Refused::NoNodes),
            needed if needed > slot_count => Err(Refused::NoRoom { needed }),
            _ => match built? {
                (_, Some(duplicate)) => Err(Refused::Duplicate(duplicate)),
                (table, None) => Ok(Self { points, table }),
            },
        }
    }

    /// Adds a node. Keys move only to it.
    ///
    /// # Errors
    ///
    /// [`Refused::Duplicate`], [`Refused::ZeroWeight`], [`Refused::Overweight`], or
    /// [`Refused::NoRoom`] with the minimum size. The ring is unchanged.
    pub fn insert(&mut self, node: impl Into<Weighted<I>>) -> Result<(), Refused<I>> {
        let node = node.into();
        let point_count = Self::points_for(self.points, node)?;
        if self.contains(node.node) {
            return Err(Refused::Duplicate(node.node));
        }

        // Check for room first, so that the node is never inserted in part. The table needs one
        // slot more than it has points.
        let needed = Self::slots_needed(self.table.len() + 1, point_count)?;
        if needed > self.table.len_max() + 1 {
            return Err(Refused::NoRoom { needed });
        }
        let mut position_min = u32::MAX;
        for point in points_of(node.node, point_count) {
            self.table.insert(point);
            position_min = position_min.min(point.position);
        }
        self.table.census.add(position_min);
        Ok(())
    }

    /// Removes a node. Only its keys move.
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`], or [`Refused::NoNodes`] if it is the last node. The ring is unchanged.
    pub fn remove(&mut self, node: I) -> Result<(), Refused<I>> {
        let weight = self.weight(node).ok_or(Refused::Unknown(node))?;
        let point_count = Self::points_for(self.points, Weighted::new(node, weight))?;
        if self.table.census.node_count <= 1 {
            return Err(Refused::NoNodes);
        }
        for point in points_of(node, point_count) {
            self.table.remove(point);
        }
        self.table.census.node_count -= 1;
        Ok(())
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]>> Placement for Ring<I, M> {
    type Node = I;
    type Basis = basis::Members;

    #[inline]
    fn owner(&self, key: Key) -> I {
        self.table.node(key.position())
    }

    /// Yields the nodes in the order of their first points. This scans all points.
    fn nodes(&self) -> impl Iterator<Item = I> {
        self.table
            .points()
            // Keep only point 0 of each node, so that each node appears once.
            .filter(|point| Positions::of(point.node.into()).at(0) == point.position)
            .map(|point| point.node)
    }

    /// The nodes of all points, clockwise from the key.
    fn offers(&self, key: Key) -> impl Iterator<Item = I> {
        self.table
            .points_from(key.position())
            .map(|point| point.node)
    }

    fn nodes_with_repeats(&self) -> impl Iterator<Item = I> {
        self.table.roster()
    }

    fn find_offer(&self, key: Key, qualifies: impl FnMut(I) -> bool) -> Option<I> {
        self.table.find_node(key.position(), qualifies)
    }

    fn holders<const K: usize>(&self, key: Key) -> Holders<I, K> {
        self.table.holders(key.position(), None)
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]>> Ranged for Ring<I, M> {
    /// The position of the next point. The range after the last point has the same owner as the
    /// first range.
    fn piece_end(&self, position: u32) -> u32 {
        self.table.next_position(position).unwrap_or(u32::MAX)
    }

    fn holders_after<const K: usize>(
        &self,
        previous: Holders<I, K>,
        position: u32,
    ) -> Holders<I, K> {
        self.table.holders(position, Some(previous))
    }

    fn pieces<const K: usize>(&self, position: u32) -> impl Iterator<Item = (u32, Holders<I, K>)> {
        self.table.pieces(position)
    }

    fn ring_points(&self, position: u32) -> &[Point<I>] {
        self.table.slots_from(position)
    }
}

impl<I: Identifier, M: AsRef<[Point<I>]>> fmt::Debug for Ring<I, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.nodes().map(|node| (node, self.weight(node)));
        f.debug_map().entries(nodes).finish()
    }
}

/// The first `point_count` points of a node.
fn points_of<I: Identifier>(node: I, point_count: u32) -> impl Iterator<Item = Point<I>> {
    let positions = Positions::of(node.into());
    (0..point_count).map(move |index| Point::new(positions.at(index), node))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn homes_leave_an_eighth_of_the_slots_spare_but_at_most_32() {
        let mut memory = [Point::new(0, 0_u8); 1_024];
        for (slot_count, homes) in [(5, 4), (64, 56), (1_024, 992)] {
            let middle = Point::new(1 << 31, 1);
            let (table, _) = Table::new(&mut memory[..slot_count], [middle].into_iter()).unwrap();
            assert_eq!(table.find(middle.position), homes / 2);
        }
    }

    #[test]
    fn crowded_table_gives_up_homes_until_it_is_half_empty() {
        // All of these points have the last home, at first slot 13, and slot 15 must stay free.
        let last = |node: u8| Point::new(u32::MAX, node);
        let mut memory = [last(0); 16];
        let (mut table, _) = Table::new(&mut memory[..], [last(1)].into_iter()).unwrap();
        assert!(!table.insert(last(1)) && !table.remove(last(1)));
        for (node, home) in (2..).zip([13, 9, 9, 9, 9, 6, 6, 6, 4]) {
            assert!(table.insert(last(node)));
            assert_eq!(table.find(u32::MAX), home, "{node}");
        }
        assert!(!table.remove(last(11)));
        for (node, home) in [(10, 4), (9, 6)] {
            assert!(table.remove(last(node)));
            assert_eq!(table.find(u32::MAX), home, "{node}");
        }
    }
}
