//! One client operation across its retries, and its entry in the history that is checked.

use super::{Request, Want};
use crate::linear::{Action, Operation};

/// The progress of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// Waiting for a response.
    Asked,
    /// Waiting to be retried.
    Again,
    /// No response will come, or the client has given up.
    Lost,
    /// The resulting value, and the logical time of the response.
    Done(u32, u64),
}

/// A client operation.
#[derive(Clone, Debug)]
pub(super) struct ClientOp {
    pub(super) request: Request,
    pub(super) stage: Stage,
    /// The node of the latest attempt.
    pub(super) member: usize,
    /// The number of retries.
    pub(super) repeats: u32,
    /// The time of the first attempt, in microseconds.
    pub(super) first: u64,
    /// The time of the latest attempt, in microseconds.
    pub(super) last: u64,
    /// The logical time of the invocation.
    pub(super) call: u64,
}

impl ClientOp {
    /// The register's value after the operation, if the client has learned it.
    pub(super) const fn value(&self) -> Option<u32> {
        match self.stage {
            Stage::Done(value, _) => Some(value),
            Stage::Asked | Stage::Again | Stage::Lost => None,
        }
    }

    /// Whether the client has stopped waiting for a response.
    pub(super) const fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Lost | Stage::Done(..))
    }

    /// The operation as the checker sees it: its effect, or without a response its intent.
    pub(super) fn operation(&self) -> Operation {
        let want = self.request.want;
        let value = self.value().unwrap_or(match want {
            Want::Read => 0,
            Want::Write(value) | Want::Swap(_, value) => value,
        });
        Operation {
            key: self.request.key,
            action: match want {
                Want::Write(_) => Action::Write(value.into()),
                Want::Swap(from, to) if to == value => Action::Swap {
                    from: from.into(),
                    to: to.into(),
                },
                // A failed swap returns the current value, so it counts as a read.
                Want::Read | Want::Swap(..) => Action::Read(value.into()),
            },
            call: self.call,
            end: match self.stage {
                Stage::Done(_, end) => Some(end),
                Stage::Asked | Stage::Again | Stage::Lost => None,
            },
        }
    }
}
