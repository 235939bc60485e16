//! Why a set of nodes, or a change of it, was refused.

use core::fmt;

/// Why a placement was not built or not changed. The caller asked for it; whatever stood there before is as it was.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused<I> {
    /// There would be no node left. Somebody has to serve the keys: add the successor before you remove the last node.
    NoNodes,
    /// This node is there already, or twice in the list. To change its weight, remove it and insert it again.
    Duplicate(I),
    /// There is no such node to remove.
    Unknown(I),
    /// This node has the weight 0. Leave it out instead.
    ZeroWeight(I),
    /// The weights are too large: what they stand for does not fit into 32 bits. Divide all of them by the same number.
    Overweight,
    /// The memory that was lent is too small: this many entries are needed.
    NoRoom {
        /// How many entries would do.
        needed: usize,
    },
}

impl<I: fmt::Debug> fmt::Display for Refused<I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoNodes => f.write_str("no node would be left to serve the keys"),
            Self::Duplicate(node) => write!(f, "node {node:?} is there already"),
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
