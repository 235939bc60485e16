//! The error for an invalid set of nodes or an invalid change.
//!
//! The constructors and membership changes of the placements, which map keys to nodes, return
//! [`Refused`], and so does the load balancer. `I` is the node identifier.

use core::fmt;

/// Why a placement could not be built or changed. The input was invalid, and nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused<I> {
    /// No node would be left to own the keys. Add a replacement before you remove the last node.
    NoNodes,
    /// The node already exists, or is listed twice. To change its weight, remove it and insert it
    /// again.
    Duplicate(I),
    /// There is no such node to remove.
    Unknown(I),
    /// This node has the weight 0. Leave it out instead.
    ZeroWeight(I),
    /// The weights are too large: a value derived from them overflows 32 bits. Divide all of them
    /// by the same number.
    Overweight,
    /// The memory that was provided is too small.
    NoRoom {
        /// The number of entries needed.
        needed: usize,
    },
}

impl<I: fmt::Debug> fmt::Display for Refused<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoNodes => f.write_str("no node would be left to serve the keys"),
            Self::Duplicate(node) => write!(f, "node {node:?} already exists"),
            Self::Unknown(node) => write!(f, "there is no node {node:?}"),
            Self::ZeroWeight(node) => {
                write!(f, "node {node:?} has the weight 0: leave it out instead")
            }
            Self::Overweight => f.write_str(
                "the weights do not fit into 32 bits: divide all of them by the same number",
            ),
            Self::NoRoom { needed } => {
                write!(f, "the memory is too small: {needed} entries are needed")
            }
        }
    }
}

impl<I: fmt::Debug> core::error::Error for Refused<I> {}
