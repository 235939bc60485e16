//! The service's side of a saga: it makes repeated tasks harmless, and handles a compensation that
//! overtakes its step.
//!
//! A *task* is a request to run a step or to compensate it. The service passes each task to
//! [`Barrier::admit`] before it does any work.

use super::Outcome;
use super::choreography::Task;

/// A service's record of one step of one saga, which makes the step and its compensation
/// idempotent.
///
/// Requests are repeated and reordered. A step that timed out may arrive after its compensation,
/// and would then leave an effect that nothing undoes. A barrier runs the step until it has an
/// outcome, and runs the compensation only if the step may have had an effect. A compensation that
/// comes first is answered with [`Outcome::Done`], and the step is refused from then on.
///
/// Store the barrier **in the same transaction** as the effect of the task, and reply only after
/// that transaction has committed. Handle the tasks of one step one at a time. Keep the barrier for
/// as long as a request of its saga can still arrive.
///
/// ```
/// use coordination_core::saga::{Admission, Barrier, Outcome, Task};
///
/// let mut barrier = Barrier::default(); // or what was stored for this saga and step
/// let mut rooms_booked = 0;
/// let mut serve = |task: Task| match barrier.admit(task.into()) {
///     Admission::Reply(outcome) => outcome,
///     _ => {
///         rooms_booked += if task == Task::Act(0) { 1 } else { -1 };
///         barrier.handle_outcome(task.into(), Outcome::Done);
///         Outcome::Done
///     }
/// };
/// assert_eq!(serve(Task::Compensate(0)), Outcome::Done);
/// assert_eq!(serve(Task::Act(0)), Outcome::NoEffect);
/// assert_eq!(rooms_booked, 0);
/// ```
#[doc(alias("idempotency", "empty rollback"))]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Barrier {
    /// The step has not run, and may.
    #[default]
    Open,
    /// The step has run, and its effect is there.
    Done,
    /// The step was refused or compensated. It has no effect and never runs again.
    Closed,
    /// An attempt ended with [`Outcome::Unknown`], so its effect may be there. The step may run
    /// again, and its compensation runs.
    Uncertain,
}

/// A barrier's decision about a task.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "the task may run only if it is admitted"]
#[non_exhaustive]
pub enum Admission {
    /// Run the task, call [`Barrier::handle_outcome`], store the barrier and reply.
    Run,
    /// Do not run the task. Store the barrier if it has changed, and reply with this outcome.
    Reply(Outcome),
}

impl Barrier {
    /// Decides whether a task runs. The task of an orchestrated saga converts with `into`.
    pub const fn admit(&mut self, task: Task) -> Admission {
        match (task, *self) {
            (Task::Act, Self::Open | Self::Uncertain)
            | (Task::Compensate, Self::Done | Self::Uncertain) => Admission::Run,
            (Task::Act, Self::Done) => Admission::Reply(Outcome::Done),
            (Task::Act, Self::Closed) => Admission::Reply(Outcome::NoEffect),
            (Task::Compensate, Self::Open | Self::Closed) => {
                // There is nothing to undo. Closing refuses a step that is still in flight.
                *self = Self::Closed;
                Admission::Reply(Outcome::Done)
            }
        }
    }

    /// Records the outcome of a task that was admitted. After a refused compensation or
    /// [`Outcome::Unknown`] the task may run again.
    pub const fn handle_outcome(&mut self, task: Task, outcome: Outcome) {
        match (task, outcome, *self) {
            (Task::Act, Outcome::Done, Self::Open | Self::Uncertain) => *self = Self::Done,
            (Task::Act, Outcome::Unknown, Self::Open) => *self = Self::Uncertain,
            (Task::Act, Outcome::NoEffect, Self::Open | Self::Uncertain)
            | (Task::Compensate, Outcome::Done, _) => {
                *self = Self::Closed;
            }
            _ => {}
        }
    }
}

impl From<super::Task> for Task {
    fn from(task: super::Task) -> Self {
        match task {
            super::Task::Act(_) => Self::Act,
            super::Task::Compensate(_) => Self::Compensate,
        }
    }
}
