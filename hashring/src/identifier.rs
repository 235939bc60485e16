//! Node identifiers and weights.
//!
//! Every placement and the load balancer are generic over an [`Identifier`]. Those that support
//! unequal nodes take them as [`Weighted`].

use core::fmt::Debug;

/// A node identifier: a small ordered value that converts to a stable `u64`.
///
/// It can be `u8`, `u16`, `u32`, `u64`, or your own type with `From<YourName> for u64`.
///
/// Different identifiers must convert to different numbers. The number decides which keys a node
/// owns, so it must be the same on every machine and after every restart. Do not use a position in
/// a list. For a node that only has a textual name, use the [`hash::xx64`](crate::hash::xx64) of
/// that name.
pub trait Identifier: Copy + Ord + Debug + Into<u64> {}

impl<I: Copy + Ord + Debug + Into<u64>> Identifier for I {}

/// A node and its share of the keys, relative to the shares of the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Weighted<I> {
    /// The node.
    pub node: I,
    /// Its weight, at least 1. Prefer small weights, because some placements use memory in
    /// proportion to them.
    pub weight: u32,
}

impl<I> Weighted<I> {
    /// Pairs a node with its weight.
    #[inline]
    #[must_use]
    pub const fn new(node: I, weight: u32) -> Self {
        Self { node, weight }
    }
}

impl<I> From<I> for Weighted<I> {
    /// Gives the node the weight 1.
    #[inline]
    fn from(node: I) -> Self {
        Self::new(node, 1)
    }
}
