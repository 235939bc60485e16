//! Errors at startup.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *full record* is a
//! stored record that replaces all earlier ones.

use core::fmt;

use crate::types::LogIndex;

/// Why a node could not be created, or restored from its records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RestoreError {
    /// The log window is too small for the number of members, or for the stored log.
    WindowTooSmall {
        /// The size needed in bytes, as far as it is known so far.
        needed: usize,
    },
    /// The member limit, the parameter `N` of [`Raft`](crate::Raft), is zero or above 64.
    MembersOutOfRange,
    /// The record is corrupt or incomplete. The driver must detect this with a checksum, and leave
    /// out a torn last record.
    DamagedRecord,
    /// The record has an unknown format version.
    UnknownVersion(u8),
    /// The first record is not a full record, so older ones are missing.
    NoBeginning,
    /// A record starts beyond the end of the replayed log, so an earlier record is missing.
    Gap {
        /// The last entry that was replayed.
        last: LogIndex,
        /// The entry that the record follows.
        after: LogIndex,
    },
    /// The records belong to another node or group: the wrong data directory or flash region.
    ForeignRecord,
    /// The stored configuration has more members than this node's member limit.
    TooManyMembers,
    /// The stored configuration has witnesses, and this build lacks the feature `witnesses`.
    #[doc(alias = "WitnessesUnsupported")]
    WitnessesLeftOut,
    /// The application claims to have applied more than the log holds.
    AppliedBeyondLog {
        /// The last entry that was stored.
        last: LogIndex,
    },
}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RestoreError::WindowTooSmall { needed } => {
                write!(f, "the log window needs at least {needed} bytes")
            }
            RestoreError::MembersOutOfRange => f.write_str("a group has 1 to 64 members"),
            RestoreError::DamagedRecord => f.write_str("a stored record is damaged or cut short"),
            RestoreError::UnknownVersion(version) => {
                write!(f, "a stored record has the unknown version {version}")
            }
            RestoreError::NoBeginning => f.write_str("the first stored records are missing"),
            RestoreError::Gap { last, after } => {
                write!(
                    f,
                    "the records between entry {last} and entry {after} are missing"
                )
            }
            RestoreError::ForeignRecord => {
                f.write_str("the stored records belong to another node or group")
            }
            RestoreError::TooManyMembers => {
                f.write_str("the stored configuration has more members than this node can hold")
            }
            RestoreError::WitnessesLeftOut => {
                f.write_str("a group with witnesses needs raft-core's feature `witnesses`")
            }
            RestoreError::AppliedBeyondLog { last } => {
                write!(
                    f,
                    "the applied index is beyond the stored log, which ends at entry {last}"
                )
            }
        }
    }
}

impl core::error::Error for RestoreError {}

/// Why [`Raft::recover`](crate::Raft::recover) could not force a new group from a surviving node,
/// after the loss of a majority. Nothing was changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RecoverError {
    /// The stored state cannot be restored. If the window is too small, provide a larger one.
    Restore(RestoreError),
    /// The node has neither entries nor a snapshot. Bootstrap a new group instead.
    NothingToKeep,
    /// By its own log, the node was removed or never was a member. Choose another survivor.
    NotAMember,
    /// The node is a witness, which has no payloads. Choose another survivor.
    Witness,
    /// The term cannot grow any more.
    TermsExhausted,
}

impl From<RestoreError> for RecoverError {
    fn from(error: RestoreError) -> Self {
        RecoverError::Restore(error)
    }
}

impl fmt::Display for RecoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecoverError::Restore(error) => error.fmt(f),
            RecoverError::NothingToKeep => f.write_str("the node holds no entry and no snapshot"),
            RecoverError::NotAMember => f.write_str("the node's log says that it is not a member"),
            RecoverError::Witness => f.write_str("the node is a witness and holds no payloads"),
            RecoverError::TermsExhausted => f.write_str("the term has reached its maximum"),
        }
    }
}

impl core::error::Error for RecoverError {}
