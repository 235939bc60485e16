//! The traits of all placements. A placement maps each key to the node that owns it.
//!
//! Two machines compute the same owners only if they agree on the placement's input, which is
//! called its [`Basis`]. That is the set of nodes, their number, or the order of all membership
//! changes. A placement that depends on the order takes a log index with each change. With gossip,
//! machines see changes in different orders, and would silently route a key to different nodes.

use core::iter;

use crate::plan::Holders;
use crate::ring::Point;
use crate::{Identifier, Key};

/// The number of rehashes that the default `offers` tries before it lists all nodes in order.
const REHASHES_MAX: u32 = 64;

/// The input that determines a placement. Two machines that agree on it agree on every owner.
pub trait Basis {
    /// A short description of the input, such as "the set of nodes".
    const WHAT: &'static str;
}

/// The kinds of [`Basis`].
pub mod basis {
    use super::Basis;

    /// The set of nodes, regardless of the order in which they joined. It suits gossip and
    /// configuration files.
    #[derive(Clone, Copy, Debug)]
    #[cfg_attr(feature = "defmt", derive(defmt::Format))]
    pub enum Members {}

    /// The order of all changes. Use it only on machines that apply the same log. With gossip, two
    /// of them would silently route a key to different nodes.
    #[derive(Clone, Copy, Debug)]
    #[cfg_attr(feature = "defmt", derive(defmt::Format))]
    pub enum History {}

    /// The number of nodes, which are numbered consecutively from 0. You must agree on which node
    /// has which number.
    #[derive(Clone, Copy, Debug)]
    #[cfg_attr(feature = "defmt", derive(defmt::Format))]
    pub enum Count {}

    impl Basis for Members {
        const WHAT: &'static str = "the set of nodes";
    }

    impl Basis for History {
        const WHAT: &'static str = "the order of all changes";
    }

    impl Basis for Count {
        const WHAT: &'static str = "the number of nodes";
    }
}

/// Maps each key to the node that owns it. A placement always has at least one node.
pub trait Placement {
    /// The node identifier.
    type Node: Identifier;
    /// The input that determines the results.
    type Basis: Basis;

    /// The node that owns `key`.
    fn owner(&self, key: Key) -> Self::Node;

    /// Every node once, in an order that does not depend on a key.
    fn nodes(&self) -> impl Iterator<Item = Self::Node>;

    /// Every node at least once, in any order. A ring yields these from a short arc, whereas its
    /// [`nodes`](Self::nodes) scans all points.
    fn nodes_with_repeats(&self) -> impl Iterator<Item = Self::Node> {
        self.nodes()
    }

    /// The candidates for `key` in order of preference, starting with the owner.
    ///
    /// Every node appears at least once, and may be repeated. The module
    /// [`replicas`](crate::replicas) chooses from these.
    ///
    /// The default yields the owners of [rehashed keys](Key::again), and then all
    /// [`nodes`](Self::nodes). A placement must override it if the order of `nodes` depends on more
    /// than the basis.
    fn offers(&self, key: Key) -> impl Iterator<Item = Self::Node> {
        (0..REHASHES_MAX)
            .map(move |attempt| self.owner(key.again(attempt)))
            .chain(self.nodes())
    }

    /// The first of the [`offers`](Self::offers) for `key` that qualifies. If no node does, a ring
    /// notices that without a walk over all points. `qualifies` may be called in any order.
    fn find_offer(
        &self,
        key: Key,
        mut qualifies: impl FnMut(Self::Node) -> bool,
    ) -> Option<Self::Node> {
        self.offers(key).find(|node| qualifies(*node))
    }

    /// The nodes that store `K` copies of `key`: its first `K` distinct candidates
    /// ([`offers`](Self::offers)), or all nodes if there are fewer.
    ///
    /// The search ends at the last of them, which is far away if that node has a tiny share. With
    /// fewer than `K` nodes, `Maglev` and `Partitions` scan their table.
    fn holders<const K: usize>(&self, key: Key) -> Holders<Self::Node, K> {
        Holders::first(self.owner(key), || self.offers(key))
    }
}

/// A placement that divides the 2^32 key [positions](Key::position) into ranges.
///
/// `owner` and `offers` depend only on the position, and are constant within a range. So the
/// difference between two placements is a list of ranges ([`plan`](crate::plan)).
pub trait Ranged: Placement {
    /// The last position of the range ("piece") that contains `position`.
    fn piece_end(&self, position: u32) -> u32;

    /// The [holders](Placement::holders) of the range that begins at `position`. `previous` must be
    /// those of the range before it.
    ///
    /// Rings and tables use `previous` to shorten the search, which keeps a plan linear. A wrapper
    /// that leaves their holders unchanged should forward this call.
    fn holders_after<const K: usize>(
        &self,
        previous: Holders<Self::Node, K>,
        position: u32,
    ) -> Holders<Self::Node, K> {
        let _ = previous;
        self.holders(Key::at(position))
    }

    /// The last position and the [holders](Placement::holders) of each range, from the one that
    /// contains `position` to the end.
    ///
    /// The default looks up each range. A ring walks over its points instead.
    fn pieces<const K: usize>(
        &self,
        position: u32,
    ) -> impl Iterator<Item = (u32, Holders<Self::Node, K>)> {
        // No range ends before it begins, whatever `piece_end` returns, so the walk always ends.
        let last = |first: u32| self.piece_end(first).max(first);
        let piece = (last(position), self.holders(Key::at(position)));
        iter::successors(Some(piece), move |(end, holders)| {
            let first = end.checked_add(1)?;
            Some((last(first), self.holders_after(*holders, first)))
        })
    }

    /// The points of a ring from `position` to the end, in order. A point may be repeated.
    ///
    /// A plan skips the arcs on which two rings have the same points. So return points only if a
    /// key's holders are the first distinct nodes among the points at or after its position. The
    /// default returns none.
    fn ring_points(&self, position: u32) -> &[Point<Self::Node>] {
        let _ = position;
        &[]
    }
}

/// A reference to a placement is a placement too.
impl<P: Placement> Placement for &P {
    type Node = P::Node;
    type Basis = P::Basis;

    #[inline]
    fn owner(&self, key: Key) -> P::Node {
        P::owner(self, key)
    }

    #[inline]
    fn nodes(&self) -> impl Iterator<Item = P::Node> {
        P::nodes(self)
    }

    #[inline]
    fn nodes_with_repeats(&self) -> impl Iterator<Item = P::Node> {
        P::nodes_with_repeats(self)
    }

    #[inline]
    fn offers(&self, key: Key) -> impl Iterator<Item = P::Node> {
        P::offers(self, key)
    }

    #[inline]
    fn find_offer(&self, key: Key, qualifies: impl FnMut(P::Node) -> bool) -> Option<P::Node> {
        P::find_offer(self, key, qualifies)
    }

    #[inline]
    fn holders<const K: usize>(&self, key: Key) -> Holders<P::Node, K> {
        P::holders(self, key)
    }
}

impl<P: Ranged> Ranged for &P {
    #[inline]
    fn piece_end(&self, position: u32) -> u32 {
        P::piece_end(self, position)
    }

    #[inline]
    fn holders_after<const K: usize>(
        &self,
        previous: Holders<P::Node, K>,
        position: u32,
    ) -> Holders<P::Node, K> {
        P::holders_after(self, previous, position)
    }

    #[inline]
    fn pieces<const K: usize>(
        &self,
        position: u32,
    ) -> impl Iterator<Item = (u32, Holders<P::Node, K>)> {
        P::pieces(self, position)
    }

    #[inline]
    fn ring_points(&self, position: u32) -> &[Point<P::Node>] {
        P::ring_points(self, position)
    }
}
