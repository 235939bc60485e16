//! Why a change of the group was not begun.

use core::fmt;

use clocks::Duration;
use quorum::NodeId;

use super::ReconfigureError;

/// Why [`change`](crate::Raft::change) and its relatives refused. Nothing changed. Later versions may have more reasons.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum ChangeError {
    /// The change is wrong in itself or for this group, or it is not the time for it.
    Refused(ReconfigureError),
    /// Too few of those who would vote after the change have answered this leader lately, so the group could stand still.
    /// Bring a voter back, remove one that is gone instead, or add a node as a learner and promote it once it answers.
    /// [`force_change`](crate::Raft::force_change) does not ask.
    Unheard {
        /// How many of them have answered, this leader included if it stays.
        heard: usize,
        /// How many are a majority.
        needed: usize,
    },
    /// This node would vote and has not answered this leader yet, or not said what it can hold. Add a new node as a learner first,
    /// and promote it in a moment. If it votes already, the group cannot grow before it is back or removed: it may hold fewer
    /// members. [`force_change`](crate::Raft::force_change) does not ask.
    Stranger(NodeId),
    /// A member could not send the snapshot that such a configuration may need: give its transport longer frames.
    SnapshotFrameTooSmall {
        /// The smallest `frame_bytes_max` that works.
        needed: usize,
    },
    /// Two heartbeats of this leader would not fit into so short a stickiness.
    StickinessTooShort {
        /// The shortest that works here.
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
