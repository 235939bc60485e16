//! A simulated service that takes part in sagas.

use std::collections::BTreeMap;

use coordination_core::saga::choreography::Task;
use coordination_core::saga::{Admission, Barrier, Outcome};
use proof_kit::Out;
use serde::{Deserialize, Serialize};

#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fact {
    /// The effect of a step is there, or is gone.
    Effect {
        saga: u64,
        step: usize,
        is_there: bool,
    },
    Ended {
        saga: u64,
        is_done: bool,
    },
    /// A client is told that the saga is cancelled.
    Cancelled(u64),
}

/// A service and its state. It gives the same reply to a repeated task.
#[derive(Serialize, Deserialize, Clone, Default, Hash)]
pub(crate) struct Service {
    barriers: BTreeMap<u64, Barrier>,
    /// Compensations that have failed once.
    mended: BTreeMap<u64, bool>,
}

impl Service {
    pub(crate) fn serve(
        &mut self,
        task: Task,
        saga: u64,
        step: usize,
        out: &mut Out<Fact>,
    ) -> Outcome {
        let barrier = self.barriers.entry(saga).or_default();
        let outcome = if let Admission::Reply(outcome) = barrier.admit(task) {
            outcome
        } else {
            let refuses = match task {
                Task::Act => (3 * saga + step as u64).is_multiple_of(5),
                Task::Compensate => {
                    saga % 4 == 1 && step == 1 && self.mended.insert(saga, true).is_none()
                }
            };
            let outcome = if refuses {
                Outcome::NoEffect
            } else {
                Outcome::Done
            };
            barrier.handle_outcome(task, outcome);
            if !refuses {
                let is_there = task == Task::Act;
                out.tell(Fact::Effect {
                    saga,
                    step,
                    is_there,
                });
            }
            outcome
        };
        out.keep(2, self);
        outcome
    }
}
