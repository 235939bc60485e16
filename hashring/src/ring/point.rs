//! A point on the circle, and where the points of a node are.

use crate::bits::halves;
use crate::hash;

/// A virtual node: a position on the ring that belongs to a node. A ring's memory consists of
/// points, whose initial values do not matter.
#[doc(alias("VirtualNode", "vnode", "token"))]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Point<I> {
    /// Where: among the [positions](crate::Key::position) of keys.
    pub position: u32,
    /// Whose.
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

/// Where the points of one node are.
///
/// A point has a number, its replica. Number and node are not written one after the other and hashed, which makes the first
/// point of node 11 the eleventh of node 1: the node decides in which order all positions come, and the replica counts in it.
/// So no two points of a node coincide.
#[derive(Clone, Copy)]
pub(super) struct Positions {
    inner: u32,
    outer: u32,
}

impl Positions {
    pub(super) const fn of(node: u64) -> Self {
        let (outer, inner) = halves(hash::mix64(node));
        Self { inner, outer }
    }

    pub(super) const fn at(self, replica: u32) -> u32 {
        mix32(mix32(replica ^ self.inner) ^ self.outer)
    }
}

/// Every bit of the result depends on every bit of `number`, and different numbers give different results: each step can be
/// taken back.
const fn mix32(number: u32) -> u32 {
    let mixed = (number ^ (number >> 16)).wrapping_mul(0x85eb_ca6b);
    let mixed = (mixed ^ (mixed >> 13)).wrapping_mul(0xc2b2_ae35);
    mixed ^ (mixed >> 16)
}
