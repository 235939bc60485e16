//! Virtual nodes, and how their positions are computed.
//!
//! On a consistent-hashing ring, each node has many [`Point`]s, and a key belongs to the node of
//! the next point. The positions depend only on the node's identifier, so every machine builds the
//! same ring, and a node that returns gets its keys back.

use crate::bits::halves;
use crate::hash;

/// A virtual node: a position on the ring that belongs to a node. A ring's memory consists of
/// points, whose initial values do not matter.
#[doc(alias("VirtualNode", "vnode", "token"))]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Point<I> {
    /// The point's position, in the same space as the [positions](crate::Key::position) of keys.
    pub position: u32,
    /// The node that owns the point.
    pub node: I,
}

impl<I> Point<I> {
    /// The point of `node` at `position`.
    #[inline]
    #[must_use]
    pub const fn new(position: u32, node: I) -> Self {
        Self { position, node }
    }
}

/// The positions of one node's points.
///
/// A node's points are numbered from 0. Hashing the concatenated node and point numbers would make
/// point 1 of node 11 collide with point 11 of node 1. Instead, the node selects a permutation of
/// all positions, and the point's number indexes into it. So no two points of a node coincide.
#[derive(Clone, Copy)]
pub(super) struct Positions {
    /// The key of the permutation's first round.
    inner: u32,
    /// The key of its second round.
    outer: u32,
}

impl Positions {
    /// Derives the permutation of the node with this identifier.
    pub(super) const fn of(node: u64) -> Self {
        let (outer, inner) = halves(hash::mix64(node));
        Self { inner, outer }
    }

    /// The position of the node's point with the number `index`.
    pub(super) const fn at(self, index: u32) -> u32 {
        mix32(mix32(index ^ self.inner) ^ self.outer)
    }
}

/// The 32-bit finaliser of MurmurHash3: a bijection in which every output bit depends on every
/// input bit.
const fn mix32(number: u32) -> u32 {
    let mixed = (number ^ (number >> 16)).wrapping_mul(0x85eb_ca6b);
    let mixed = (mixed ^ (mixed >> 13)).wrapping_mul(0xc2b2_ae35);
    mixed ^ (mixed >> 16)
}
