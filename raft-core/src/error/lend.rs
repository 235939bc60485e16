//! The error for *lending*: the driver reads compacted entries from its storage and passes them to
//! the leader, which sends them to a lagging member.

use core::fmt;

use super::Fault;
use crate::types::LogIndex;

/// Why the leader refused compacted entries that the driver read from storage in answer to a
/// [`Fetch`](crate::Fetch). Nothing changed, and the fetch can still be answered unless the variant
/// says otherwise.
#[doc(alias = "ServeEntriesError")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum LendError {
    /// The member no longer needs these entries, or this node no longer leads. This is normal: drop
    /// the fetch.
    NotWanted,
    /// The entry that the driver named as preceding its entries (`prev`) is not at the index that
    /// the fetch asked for, or has an impossible term. This is a bug in the driver.
    WrongPlace {
        /// The index that was asked for.
        after: LogIndex,
    },
    /// No entries were supplied. Call [`decline`](crate::Raft::decline) instead.
    Empty,
    /// The entries exceed the requested size, or one entry is too long for a frame or for the
    /// member. Supply less, or decline.
    TooLong {
        /// The size limit in bytes.
        bytes_max: u32,
    },
    /// An entry cannot be decoded. The driver's storage is corrupt.
    Malformed {
        /// The first entry that cannot be read.
        index: LogIndex,
    },
    /// An entry's term is below its predecessor's, above that of the last compacted entry, or
    /// different from the in-memory log's. The driver's storage is corrupt, or belongs to another
    /// group.
    Contradiction {
        /// The first inconsistent entry.
        index: LogIndex,
    },
    /// The node has stopped permanently.
    Faulted(Fault),
}

impl fmt::Display for LendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LendError::NotWanted => f.write_str("no follower needs these entries any more"),
            LendError::WrongPlace { after } => {
                write!(f, "the entries do not follow entry {after}")
            }
            LendError::Empty => f.write_str("no entries were supplied"),
            LendError::TooLong { bytes_max } => {
                write!(f, "at most {bytes_max} bytes can be supplied")
            }
            LendError::Malformed { index } => write!(f, "entry {index} cannot be read"),
            LendError::Contradiction { index } => {
                write!(f, "entry {index} contradicts the log")
            }
            LendError::Faulted(fault) => write!(f, "the node has stopped: {fault}"),
        }
    }
}

impl core::error::Error for LendError {}
