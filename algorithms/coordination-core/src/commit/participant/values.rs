//! The public types of a two-phase commit `Participant`: its stored records ([`Promise`]), the
//! status of its transactions ([`Standing`]), and its errors.

use core::fmt;

use quorum::MemberSet;

use crate::commit::{Decision, Parties, Transaction};

/// A record that a participant must store, together with its effects on the data.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Promise {
    /// Store everything needed to commit or roll back the work, and keep its locks.
    Prepared(Transaction, Parties),
    /// Commit or roll back the work, and release its locks.
    Decided(Transaction, Decision),
}

/// The status of a transaction at this participant.
#[doc(alias = "status")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Standing {
    /// The participant has not sent a yes vote, so it can still abort.
    Working,
    /// The participant has voted yes, and does not know the outcome.
    InDoubt {
        /// The peers that have replied that they do not know it either. If that is all of them,
        /// only a coordinator can resolve it.
        uncertain: MemberSet,
    },
    /// The participant knows the outcome.
    Decided(Decision),
    /// The participant had nothing to change.
    ReadOnly,
}

/// Why the participant could not join a transaction. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum JoinError {
    /// Too many transactions are in flight. Refuse the work.
    Full,
    /// The transaction was joined before.
    Known,
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Full => "too many transactions are in flight; refuse the work",
            Self::Known => "this transaction was joined before",
        })
    }
}

impl core::error::Error for JoinError {}

/// Why a vote was rejected. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum VoteError {
    /// The transaction was never joined, or finished long ago. Roll back any remaining work.
    Unknown,
    /// The participant has already voted, or the transaction was aborted before it did.
    Over,
}

impl fmt::Display for VoteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "this transaction is not known here; undo what is left of it",
            Self::Over => "it was voted on before, or has been aborted",
        })
    }
}

impl core::error::Error for VoteError {}
