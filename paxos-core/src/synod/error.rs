//! Whose fault it was.

use super::message::Contradiction;

/// Why a message was dropped. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Dropped {
    /// The sender is a non-member: the transport let it in, or the processes disagree about the
    /// membership.
    #[doc(alias = "non-member")]
    Stranger,
    /// Somebody else's ballot, one of another epoch, or one so far ahead that nobody can have got there.
    ForeignBallot,
    /// The group has stopped this epoch and gone on with other members. Fetch the state from the sender, and see there whether this
    /// member is one of them.
    LaterEpoch,
    /// One ballot, or the choice itself, has two values: somebody lies or has forgotten.
    Contradiction,
}

impl From<Contradiction> for Dropped {
    fn from(_: Contradiction) -> Self {
        Self::Contradiction
    }
}

/// Why a value was not proposed. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ProposeError {
    /// The choice is made: see [`Synod::chosen`](super::Synod::chosen).
    Chosen,
    /// This process proposes a value already.
    Proposing,
}

/// Why these members cannot be the witnesses. The caller's configuration is wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum WitnessError {
    /// This process is among them. It proposes, and so it keeps values.
    Proposer,
    /// One of them has no vote.
    Stranger,
    /// Together they could accept a value that nobody else has accepted.
    Quorum,
}
