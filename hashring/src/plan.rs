//! Rebalancing plans: the key ranges that move when nodes join or leave, and between which nodes.
//!
//! When a sharded database gains a node, the new ring gives each key's new owner at once, but the
//! data is still on the old ones. The operator needs to know in advance what to copy, how much that
//! is, and whether less would do. Looking up every key in both rings would read all data on all
//! nodes before giving any answer.
//!
//! Both placements divide the same 2^32 key [positions](Key::position) into ranges, so one lookup
//! per range of either is enough. [`Plan`] walks through both together. The result is exact and
//! deterministic: the moves are precisely the positions whose owner changes.
//!
//! Whatever the placement, a node that ends up with more data must be sent at least the difference.
//! [`Plan::least`] is the sum of those differences, and so a lower bound on the data that moves. A
//! placement that moves more involves nodes that need not take part.
//!
//! # Replicas
//!
//! With [`copies`](Plan::copies), each key is stored on its first `K` distinct candidate nodes, its
//! *holders*. A move then transfers one of the `K` replicas, and `from` is the node that gives it
//! up, not just any node with a copy. That matters with majority writes. If a write reached two of
//! three nodes, one of those may be the node that leaves. If its replacement copied from the node
//! that missed the write, a later majority could miss it too `[DeCandia07 §4.5]`.
//!
//! If `from` is dead, [`Plan::sources`] lists the other nodes with the data. Writes that one of
//! them missed must be fetched from the rest.
//!
//! # Bounds
//!
//! A plan needs no memory of its own. One pass examines about `K` candidates per range of either
//! placement, whatever the number of nodes and their weights. [`Chosen`] calls its function once
//! per range, and [`Plan::sources`] is one lookup of [holders](crate::Placement::holders).
//!
//! Between two rings, a pass skips the arcs on which both have the same points. It only compares
//! those points, whatever `K` is.
//!
//! `least` makes at most two passes if only one node gains data or only one loses data, and never
//! more than one pass per 16 nodes.
//!
//! # Limits
//!
//! A plan moves nothing; [`migration`](crate::migration) executes it while clients continue.
//! Placements that are not [`Ranged`], such as rendezvous, have no ranges, so each key must be
//! looked up.

mod change;
mod chosen;
mod holders;
mod positions;
mod shared;
mod sweep;
mod tally;

use core::iter;

use crate::{Key, Ranged};
use change::Change;
use sweep::sweep;
use tally::Tally;

pub use chosen::Chosen;
pub use holders::Holders;
pub use positions::{Positions, Share};

/// The transfer of a range of keys from one node to another.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Move<I> {
    /// The positions of the keys.
    pub positions: Positions,
    /// The old owner, which is the right node to copy from.
    pub from: I,
    /// The new owner.
    pub to: I,
}

/// The data movement from one placement to another. They may differ in their nodes and in their
/// kind.
///
/// ```
/// use core::num::NonZeroU16;
/// use hashring::{plan::Plan, ring::{Point, Ring, slots}};
///
/// const POINTS: NonZeroU16 = NonZeroU16::new(64).unwrap();
/// let memory = [Point::new(0, 0_u8); slots(4 * 64)];
/// let old = Ring::new(memory, POINTS, [1, 2, 3])?;
/// let mut new = old.clone();
/// new.insert(4)?;
///
/// let plan = Plan::new(&old, &new);
/// for moving in plan.moves() {
///     println!("{:?}: {} to {}", moving.positions, moving.from, moving.to);
///     assert_eq!(moving.to, 4);
/// }
/// println!("{} of the data moves, at least {} has to", plan.moved(), plan.least());
/// assert_eq!(plan.moved(), plan.least());
/// println!("that is {} of 5 million keys", plan.moved().of(5_000_000));
/// # Ok::<(), hashring::Refused<u8>>(())
/// ```
#[doc(alias = "rebalance")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Plan<Old, New, const K: usize = 1> {
    pub(crate) old: Old,
    pub(crate) new: New,
}

impl<Old, New> Plan<Old, New> {
    /// The plan from `old` to `new`, each of which may be owned or borrowed.
    #[inline]
    #[must_use]
    pub const fn new(old: Old, new: New) -> Self {
        Self { old, new }
    }

    /// The same plan for `K` replicas, on each key's first `K` distinct candidate nodes.
    /// Use [`Chosen`] to choose them differently.
    #[inline]
    #[must_use]
    pub fn copies<const K: usize>(self) -> Plan<Old, New, K> {
        let Self { old, new } = self;
        Plan { old, new }
    }
}

impl<Old: Ranged, New: Ranged<Node = Old::Node>, const K: usize> Plan<Old, New, K> {
    /// The ranges to copy, in order of position. Adjacent ranges with the same old and new owners
    /// are merged.
    ///
    /// With several copies, up to `K` moves have the same positions. No node may drop that range
    /// until all of them are done.
    pub fn moves(&self) -> impl Iterator<Item = Move<Old::Node>> {
        self.changes()
            .flat_map(|change| (0..K).map_while(move |index| change.nth_move(index)))
    }

    /// The ranges that can be deleted once everything has moved, each with the node that deletes
    /// it, in order of position.
    pub fn drops(&self) -> impl Iterator<Item = (Positions, Old::Node)> {
        self.changes().flat_map(|change| {
            (0..K).map_while(move |index| Some((change.positions, change.nth_leaving(index)?)))
        })
    }

    /// All nodes that hold the data of `moving`, with the best source first. Use the first one that
    /// is up.
    pub fn sources(&self, moving: Move<Old::Node>) -> impl Iterator<Item = Old::Node> {
        let before = self.old.holders::<K>(Key::at(moving.positions.first));
        let others = before.iter().filter(move |node| *node != moving.from);
        iter::once(moving.from).chain(others)
    }

    /// The share of the data that moves.
    #[must_use]
    pub fn moved(&self) -> Share {
        // A `fold` would take more flash, because that of `flat_map` repeats its body.
        let mut sum = Share::default();
        for moving in self.moves() {
            sum = sum.plus(moving.positions.share());
        }
        sum
    }

    /// The minimum that must move to give each node its share in the new placement.
    #[must_use]
    pub fn least(&self) -> Share {
        // Only a node's net gain has to be sent to it. So the minimum is the sum of all gains, less
        // the part that losses of the same node offset.
        let mut offset = 0;
        let mut node_min = None;
        loop {
            let mut gained = 0_u64;
            let mut gains = Tally::new();
            let mut losses = Tally::new();
            for change in self.changes() {
                let size = change.positions.share().positions();
                for node in change.after.without(&change.before) {
                    gained += size;
                    if Some(node) >= node_min {
                        gains.add(node, size);
                    }
                }
                for node in change.before.without(&change.after) {
                    if Some(node) >= node_min {
                        losses.add(node, size);
                    }
                }
            }

            offset += gains.overlap(&losses);
            node_min = gains.resume_at(&losses);
            if node_min.is_none() {
                return Share(gained.saturating_sub(offset));
            }
        }
    }

    /// The move of the first replica, for the next change at or after `position`.
    pub(crate) fn move_from(&self, position: u32) -> Option<Move<Old::Node>> {
        sweep(self, position).find_map(|change| change.nth_move(0))
    }

    /// Returns the move of the replica with this index, or `None` if fewer replicas move. The
    /// holders must be the same throughout `positions`.
    pub(crate) fn move_at(&self, positions: Positions, index: usize) -> Option<Move<Old::Node>> {
        let key = Key::at(positions.first);
        let change = Change {
            positions,
            before: self.old.holders::<K>(key),
            after: self.new.holders(key),
        };
        change.nth_move(index)
    }

    /// Yields all ranges whose holders change, in order of position.
    fn changes(&self) -> impl Iterator<Item = Change<Old::Node, K>> {
        sweep(self, 0)
    }
}
