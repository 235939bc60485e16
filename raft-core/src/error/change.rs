//! The error of a checked membership change.

use core::fmt;

use clocks::Duration;
use quorum::NodeId;

use super::ReconfigureError;

/// Why [`change`](crate::Raft::change) or a related call was refused. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ChangeError {
    /// The change is invalid, or cannot be made now.
    Refused(ReconfigureError),
    /// Too few of the nodes that would be voters after the change have responded recently, so the
    /// group could lose its quorum.
    ///
    /// Bring a voter back, remove a dead one instead, or add a learner and promote it once it
    /// responds. [`force_change`](crate::Raft::force_change) skips this check.
    Unheard {
        /// How many have responded, including this leader if it remains a voter.
        heard: usize,
        /// The size of a majority.
        needed: usize,
    },
    /// This leader knows too little about a node that would be a voter after the change. The node
    /// has not responded yet, or has not reported its capabilities (versions and size limits).
    ///
    /// Add a new node as a learner first, and promote it shortly after. If the node is already a
    /// voter, the leader does not know how many members it can hold. The group then cannot grow
    /// until that voter is back or removed. [`force_change`](crate::Raft::force_change) skips this
    /// check.
    Stranger(NodeId),
    /// A member's frames are too small for a snapshot chunk with this configuration. Raise its
    /// frame size.
    SnapshotFrameTooSmall {
        /// The smallest `frame_bytes_max` that works.
        needed: usize,
    },
    /// The stickiness period, for which a node refuses votes after it has heard from a leader, is
    /// shorter than two of this leader's heartbeat intervals.
    StickinessTooShort {
        /// The shortest period that this leader accepts.
        needed: Duration,
    },
}

impl From<ReconfigureError> for ChangeError {
    fn from(error: ReconfigureError) -> Self {
        ChangeError::Refused(error)
    }
}

impl fmt::Display for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ChangeError::Refused(error) => error.fmt(f),
            ChangeError::Unheard { heard, needed } => write!(
                f,
                "of the voters after this change {heard} have answered lately, and {needed} are a majority"
            ),
            ChangeError::Stranger(node) => write!(
                f,
                "node {node} has not answered yet: add it as a learner first, bring it back or remove it"
            ),
            ChangeError::SnapshotFrameTooSmall { needed } => write!(
                f,
                "a member needs frames of {needed} bytes to send a snapshot to this group"
            ),
            ChangeError::StickinessTooShort { needed } => write!(
                f,
                "the stickiness must be at least {} us, two heartbeats of this leader",
                needed.as_micros()
            ),
        }
    }
}

impl core::error::Error for ChangeError {}
