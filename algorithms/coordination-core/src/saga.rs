//! Sagas: a sequence of steps in different services, each with a compensating action.
//!
//! # The problem
//!
//! A trip needs a flight, a hotel and a card payment, from three independent services. None of them
//! holds locks while the others decide, so there is no atomic commit. If the payment fails, the
//! flight and the hotel are still booked.
//!
//! # The idea
//!
//! Each step commits at once, and has a compensation `[GarciaMolina87]`. Running either of them is
//! a [`Task`]. If a step fails, the earlier ones are compensated in reverse order. A saga is
//! all-or-nothing at its end, but not isolated: intermediate states are visible.
//!
//! Three edge cases need care:
//!
//! - *A step whose reply was lost* has neither succeeded nor failed. It has its own [`Outcome`],
//!   and is compensated.
//! - *A compensation that fails* leaves an effect behind. The saga is then visibly
//!   [stuck](State::Stuck) until an operator has repaired the cause.
//! - *A crash during a step.* The start of a step is stored first, so it is retried or compensated.
//!
//! # Which one
//!
//! An [`Orchestrator`] calls the services from one process. It repeats unanswered tasks, and can be
//! cancelled. [`Saga`] is its core, for callers that have their own timeouts. In a [`choreography`]
//! each service knows only the one before and the one after it.
//!
//! # What the services must ensure
//!
//! A [`Barrier`] ensures the first three points.
//!
//! - A repeated step runs once, and gets the same reply.
//! - A compensation can overtake its step, after a timeout or a cancellation. It then has nothing
//!   to undo and reports [`Outcome::Done`], and the step is refused when it comes.
//! - A step that reports [`Outcome::NoEffect`] has had none, and no earlier attempt can still have
//!   one.
//! - A saga, a [station](choreography::Station) or a barrier cannot tell that its record was lost
//!   or replaced by an older one. Keep the record with a checksum, and do not run on one that is
//!   damaged, lost or restored until an operator has compared it with the services.
//! - One process at a time runs a saga or a station, and the transport keeps other clusters out.
//!   Tasks and messages name neither their process nor their cluster.
//!
//! # Bounds
//!
//! The state has a constant size, and calls take constant time. There is one write for each step,
//! and one for each attempt of an [`Orchestrator`].

mod barrier;
pub mod choreography;
mod orchestrator;

use core::fmt;

pub use barrier::{Admission, Barrier};
pub use orchestrator::{Orchestrator, OtherSteps, Progress, Retries};

/// The result of a step or a compensation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome {
    /// The task succeeded. A compensation that finds nothing to undo is done too.
    Done,
    /// The task was refused, and neither this attempt nor an earlier one has changed anything. For
    /// a compensation this means that the effect of the step **remains**, so the saga is stuck.
    NoEffect,
    /// The result is unknown, because no reply came in time.
    Unknown,
}

/// The next action for a service. Steps count from 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Task {
    /// Run this step.
    Act(u16),
    /// Compensate this step, if it took effect.
    Compensate(u16),
}

/// The progress of a saga, which is also its stored state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum State {
    /// This step is running, and all earlier ones are done.
    Acting(u16),
    /// This step is being compensated, and no later one has an effect.
    Compensating(u16),
    /// This step's compensation failed. An operator must repair the cause and call
    /// [`retry`](Saga::retry).
    Stuck(u16),
    /// All steps are done.
    Done,
    /// No step has any remaining effect.
    Undone,
}

/// The saga has gone too far to be cancelled here. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct TooLate;

impl fmt::Display for TooLate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the saga has gone too far to be cancelled here")
    }
}

impl core::error::Error for TooLate {}

/// The saga is not stuck. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct NotStuck;

impl fmt::Display for NotStuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("there is nothing to try again: no compensation has failed")
    }
}

impl core::error::Error for NotStuck {}

/// An orchestrated saga, which one process drives. [`Orchestrator`] adds retries and cancellation.
///
/// ```
/// use coordination_core::saga::{Outcome, Saga, State, Task};
///
/// // Flight, hotel, payment.
/// let mut saga = Saga::new(3);
/// let mut done = Vec::new();
/// loop {
///     if let Some(state) = saga.poll_persist() {
///         // Store it here.
///         saga.handle_persisted(state);
///     } else if let Some(task) = saga.poll_task() {
///         done.push(task);
///         // Call the service here. The bank does not answer.
///         let outcome = if task == Task::Act(2) { Outcome::Unknown } else { Outcome::Done };
///         saga.handle_outcome(task, outcome);
///     } else {
///         break;
///     }
/// }
/// assert_eq!(saga.state(), Some(State::Undone));
/// assert_eq!(done[2..], [Task::Act(2), Task::Compensate(2), Task::Compensate(1), Task::Compensate(0)]);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Saga {
    /// The number of steps.
    steps: u16,
    state: State,
    /// Whether `state` is durable. No task is issued before it is.
    is_stored: bool,
    /// Whether `poll_task` has returned the current task.
    is_task_issued: bool,
}

impl Saga {
    /// Creates a saga with this number of steps.
    #[must_use]
    pub const fn new(steps: u16) -> Self {
        Self {
            steps,
            state: if steps == 0 {
                State::Done
            } else {
                State::Acting(0)
            },
            is_stored: false,
            is_task_issued: false,
        }
    }

    /// Restores a saga from its number of steps and its latest stored state. The task that was in
    /// flight is issued again. If the service cannot be asked for its result, report
    /// [`Outcome::Unknown`].
    ///
    /// If the stored state names a step that is not among `steps`, the saga is
    /// [`Stuck`](State::Stuck), also after a [`retry`](Self::retry). It gives out no task and
    /// leaves the stored state as it is, so restore it again with the steps that it began with.
    #[must_use]
    pub const fn restore(steps: u16, stored: State) -> Self {
        Self {
            steps,
            state: match stored {
                State::Acting(step) | State::Compensating(step) if step >= steps => {
                    State::Stuck(step)
                }
                _ => stored,
            },
            is_stored: true,
            is_task_issued: false,
        }
    }

    /// Reports the outcome of the current task. Duplicates and outcomes of other tasks are ignored.
    pub fn handle_outcome(&mut self, task: Task, outcome: Outcome) {
        if self.is_task_issued && self.task() == Some(task) {
            self.transition_to(self.state_after(task, outcome));
        }
    }

    /// The state that follows from an outcome.
    fn state_after(&self, task: Task, outcome: Outcome) -> State {
        let undo_previous = |step: u16| match step.checked_sub(1) {
            Some(previous) => State::Compensating(previous),
            None => State::Undone,
        };
        match (task, outcome) {
            // A task's step is below `steps`, so nothing wraps.
            (Task::Act(step), Outcome::Done) if step.wrapping_add(1) == self.steps => State::Done,
            (Task::Act(step), Outcome::Done) => State::Acting(step.wrapping_add(1)),
            // The step may have taken effect, so it is compensated too.
            (Task::Act(step), Outcome::Unknown) => State::Compensating(step),
            (Task::Act(step), Outcome::NoEffect) | (Task::Compensate(step), Outcome::Done) => {
                undo_previous(step)
            }
            (Task::Compensate(step), Outcome::NoEffect | Outcome::Unknown) => State::Stuck(step),
        }
    }

    /// Retries the failed compensation, after an operator has removed the cause.
    ///
    /// # Errors
    ///
    /// [`NotStuck`].
    pub fn retry(&mut self) -> Result<(), NotStuck> {
        let State::Stuck(step) = self.state else {
            return Err(NotStuck);
        };
        // A step that this saga does not have stays stuck; see `restore`.
        if step < self.steps {
            self.transition_to(State::Compensating(step));
        }
        Ok(())
    }

    /// The state to store. The saga issues no task until it is durable.
    #[must_use]
    pub fn poll_persist(&self) -> Option<State> {
        (!self.is_stored).then_some(self.state)
    }

    /// Reports that this state is durable.
    pub fn handle_persisted(&mut self, stored: State) {
        self.is_stored |= stored == self.state;
    }

    /// The task to run now. Each is returned once.
    pub fn poll_task(&mut self) -> Option<Task> {
        if self.is_task_issued || !self.is_stored {
            return None;
        }
        let task = self.task()?;
        self.is_task_issued = true;
        Some(task)
    }

    /// The stored state, or `None` while a write is pending.
    #[must_use]
    pub fn state(&self) -> Option<State> {
        self.is_stored.then_some(self.state)
    }

    /// The task that the current state calls for.
    const fn task(&self) -> Option<Task> {
        match self.state {
            State::Acting(step) => Some(Task::Act(step)),
            State::Compensating(step) => Some(Task::Compensate(step)),
            State::Stuck(_) | State::Done | State::Undone => None,
        }
    }

    const fn transition_to(&mut self, state: State) {
        self.state = state;
        self.is_stored = false;
        self.is_task_issued = false;
    }
}
