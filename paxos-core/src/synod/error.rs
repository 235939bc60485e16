//! The errors of single-decree Paxos.
//!
//! An *epoch* is a period of fixed membership. A *witness* is a voter that stores ballots but no
//! values.

use super::message::Contradiction;

/// Why a message was dropped. The node's state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Dropped {
    /// The sender is not a member. Either the transport admitted it wrongly, or the nodes disagree
    /// about the membership.
    #[doc(alias = "non-member")]
    Stranger,
    /// The ballot is not the sender's, is of another epoch, or is impossibly far ahead.
    ForeignBallot,
    /// The group has moved to a later epoch. Fetch the state from the sender; it says whether this
    /// node is still a member.
    LaterEpoch,
    /// A ballot has two values, or two values were chosen. A member is Byzantine or has lost its
    /// stored state.
    Contradiction,
}

impl From<Contradiction> for Dropped {
    fn from(_: Contradiction) -> Self {
        Self::Contradiction
    }
}

/// Why a value was not proposed. The node's state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ProposeError {
    /// A value is already chosen: see [`Synod::chosen`](super::Synod::chosen).
    Chosen,
    /// This node is already proposing a value.
    Proposing,
}

/// Why a set of witnesses was rejected. The caller's configuration is wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum WitnessError {
    /// The set contains this node, which is a proposer and so stores values.
    Proposer,
    /// One of the witnesses is not a voter.
    Stranger,
    /// The witnesses alone form a phase 2 quorum, so a value could be chosen that no member stores.
    Quorum,
}
