//! One client operation of the register workload, across its retries.
//!
//! `Clients` keeps a `ClientOp` for each request. At the end of a run it converts them to
//! [`Operation`]s, the history that the linearizability checker gets.

use super::{Request, Want};
use crate::linear::{Action, Operation};

/// The progress of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// Waiting for a response.
    Waiting,
    /// Waiting to be retried.
    RetryDue,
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
    pub(super) retries: u32,
    /// The time of the first attempt, in microseconds.
    pub(super) first_sent: u64,
    /// The time of the latest attempt, in microseconds.
    pub(super) last_sent: u64,
    /// The logical time of the invocation.
    pub(super) call: u64,
}

impl ClientOp {
    /// The register's value after the operation, if the client has learned it.
    pub(super) const fn value(&self) -> Option<u32> {
        match self.stage {
            Stage::Done(value, _) => Some(value),
            Stage::Waiting | Stage::RetryDue | Stage::Lost => None,
        }
    }

    /// Whether the client has stopped waiting for a response.
    pub(super) const fn is_over(&self) -> bool {
        matches!(self.stage, Stage::Lost | Stage::Done(..))
    }

    /// Converts to an entry of the history. With a response, the entry has the observed effect.
    /// Without one, it has the intended effect and no end time.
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
                Stage::Waiting | Stage::RetryDue | Stage::Lost => None,
            },
        }
    }
}
