//! The public types of a `ResourceManager`: its stored entries, its list of transactions, and its
//! errors.
//!
//! A resource manager is a two-phase commit participant with two additions. Its *watermark* is a
//! stored transaction number with which it refuses late work. And an operator can *force* the
//! outcome of a transaction that is in doubt, which XA calls a heuristic decision.

use core::fmt;

use crate::commit::{Decision, Parties, Promise, Standing, Transaction};

/// A record that a [`ResourceManager`](super::ResourceManager) has to store, in one atomic write
/// with its effects on the data.
///
/// Keep the most recent entry, for its watermark, and the latest change of each transaction. A
/// transaction's change may be deleted once it is a [`Promise::Decided`] or a [`Change::Closed`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Entry {
    /// After a restart, `join` refuses every transaction up to this number. It never decreases.
    pub watermark: Transaction,
    /// The new state of one transaction, or `None` if only the watermark has moved.
    pub change: Option<Change>,
}

/// The next stored state of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Change {
    /// A step of the protocol. Prepare, commit or undo the work as the promise says.
    Promise(Promise),
    /// An operator has forced this outcome. Commit or undo the work, and free its locks.
    Forced(Transaction, Parties, Decision),
    /// **The forced outcome was wrong**, and this is the real one. Leave the data as it is and
    /// alert the operator, who has to repair it.
    #[doc(alias("heuristic damage", "XA_HEURMIX"))]
    Mismatch(Transaction, Decision),
    /// A forced transaction has ended with this real outcome: the forced one was right, or the
    /// operator has dealt with the mismatch. Leave the data as it is.
    Closed(Transaction, Decision),
}

impl Change {
    /// The transaction whose stored state this replaces.
    #[must_use]
    pub const fn transaction(&self) -> Transaction {
        match *self {
            Self::Promise(Promise::Prepared(transaction, _) | Promise::Decided(transaction, _))
            | Self::Forced(transaction, ..)
            | Self::Mismatch(transaction, _)
            | Self::Closed(transaction, _) => transaction,
        }
    }
}

/// A resource manager's part in a transaction that has not ended: a transaction branch in XA.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Branch {
    /// The transaction's id.
    pub transaction: Transaction,
    /// The status in the protocol, regardless of any forced outcome.
    pub standing: Standing,
    /// The outcome that an operator has forced.
    pub forced: Option<Decision>,
}

impl Branch {
    /// Whether the forced outcome has turned out wrong.
    #[must_use]
    pub fn is_mismatch(&self) -> bool {
        matches!((self.standing, self.forced), (Standing::Decided(real), Some(forced)) if real != forced)
    }
}

/// Why a resource manager does not join a transaction. Nothing changed; do not do the work.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum AdmitError {
    /// Every slot holds an open transaction.
    Full,
    /// The transaction was joined before, so the request is a duplicate.
    Known,
    /// The resource manager may already have answered a message about this transaction.
    Late {
        /// The greatest number seen so far. A new transaction should have a greater one.
        watermark: Transaction,
    },
}

impl fmt::Display for AdmitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str("too many transactions are open; refuse the work"),
            Self::Known => f.write_str("this transaction was joined before"),
            Self::Late { watermark } => {
                write!(f, "the work is late; use a number above {}", watermark.0)
            }
        }
    }
}

impl core::error::Error for AdmitError {}

/// Why an operator cannot force or forget a transaction. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum HeuristicError {
    /// Only a transaction that is in doubt can be forced.
    NotInDoubt,
    /// An outcome was forced before.
    AlreadyForced,
    /// There is no room for another forced outcome. Forget a mismatch first.
    Full,
    /// No mismatch is stored for the transaction. A forced transaction is kept until its real
    /// outcome is known.
    NoMismatch,
}

impl fmt::Display for HeuristicError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotInDoubt => "this transaction is not in doubt",
            Self::AlreadyForced => "an outcome of this transaction was forced before",
            Self::Full => "too many outcomes are forced; forget a mismatch first",
            Self::NoMismatch => "only a forced outcome that turned out wrong can be forgotten",
        })
    }
}

impl core::error::Error for HeuristicError {}
