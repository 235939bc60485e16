//! `Display` and `Error` for the error types.
//!
//! `Stranger` means a non-member (for a witness, a non-voter). `ForeignBallot` is a ballot that the
//! sender cannot own. An *epoch* is a period of fixed membership, and the *window* holds the
//! uncompacted log slots.

use core::error::Error;
use core::fmt;

use crate::multi::{self, FrameError, Refused, RestoreError};
use crate::register::Busy;
use crate::synod::{Dropped, ProposeError, WitnessError};

const LATER_EPOCH: &str = "the group has a newer membership: fetch its state";

impl fmt::Display for Dropped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stranger => "the sender is not a member",
            Self::ForeignBallot => "the ballot belongs to another member, or is implausibly high",
            Self::LaterEpoch => LATER_EPOCH,
            Self::Contradiction => {
                "one ballot has two values: a member is Byzantine or has lost state"
            }
        })
    }
}

impl Error for Dropped {}

impl fmt::Display for ProposeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Chosen => "the value is chosen already",
            Self::Proposing => "this node is already proposing a value",
        })
    }
}

impl Error for ProposeError {}

impl fmt::Display for WitnessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Proposer => "a proposer cannot be a witness",
            Self::Stranger => "a witness must be a voting member of the quorum system",
            Self::Quorum => "witnesses alone could accept a value, and no member would store it",
        })
    }
}

impl Error for WitnessError {}

impl fmt::Display for Busy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a change is in flight, or its outcome was not fetched")
    }
}

impl Error for Busy {}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(error) => write!(f, "no frame: {error}"),
            Self::Refused(refused) => refused.fmt(f),
        }
    }
}

impl Error for FrameError {}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stranger => "the sender is not a member",
            Self::ForeignBallot => "the ballot belongs to another member, or is implausibly high",
            Self::LaterEpoch => LATER_EPOCH,
        })
    }
}

impl Error for Refused {}

impl fmt::Display for RestoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MembersOutOfRange => f.write_str("a member's index is not below N"),
            Self::StateTooOld { base } => write!(
                f,
                "the state ends before slot {}, where the window begins, or is of an earlier epoch",
                base.number()
            ),
        }
    }
}

impl Error for RestoreError {}

impl<V> fmt::Display for multi::ProposeError<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(_, Some(leader)) => write!(f, "member {} leads", leader.index()),
            Self::NotLeader(_, None) => f.write_str("no leader is known"),
            Self::WindowFull(_) => f.write_str("the window is full: compact it, or wait"),
            Self::Stopping(_) => f.write_str("this epoch ends"),
        }
    }
}

impl<V: fmt::Debug> Error for multi::ProposeError<V> {}

impl fmt::Display for multi::MemoryTooSmall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the memory is shorter than the window; pass at least W elements")
    }
}

impl Error for multi::MemoryTooSmall {}
