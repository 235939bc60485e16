//! An orchestrated saga with timeouts, retries and cancellation.
//!
//! A *task* is a step or its compensation, which the caller runs at a service. Each attempt of a
//! task is counted and stored before it begins, so a task that crashes its process uses up its
//! attempts too. A step without attempts left is compensated; a compensation without attempts left
//! leaves the saga *stuck* until an operator retries it.

use core::fmt;

use clocks::{Duration, Instant};

use super::{NotStuck, Outcome, Saga, State, Task, TooLate};
use crate::countdown::Countdown;

/// How long an [`Orchestrator`] waits for a task, and how often it tries.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Retries {
    /// How long the first attempt of a task may take. It doubles with each further attempt.
    pub timeout: Duration,
    /// The limit of that doubling. A value below `timeout` counts as `timeout`.
    pub timeout_max: Duration,
    /// The attempts of each step, the first one included; 0 counts as 1.
    pub step_attempts_max: u16,
    /// The attempts of each compensation, the first one included; 0 counts as 1.
    pub compensation_attempts_max: u16,
}

impl Retries {
    /// Three attempts for a step and ten for a compensation, with timeouts from `timeout` up to
    /// eight times as long.
    #[must_use]
    pub const fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            timeout_max: timeout.saturating_mul(8),
            step_attempts_max: 3,
            compensation_attempts_max: 10,
        }
    }

    /// The timeout of an attempt, counted from 1.
    fn timeout_of(&self, attempt: u16) -> Duration {
        let doubled =
            (1..attempt.min(64)).fold(self.timeout, |timeout, _| timeout.saturating_add(timeout));
        doubled.min(self.timeout_max).max(self.timeout)
    }
}

/// The durable record of an [`Orchestrator`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Progress {
    /// The number of steps with which the saga began.
    pub steps: u16,
    /// The saga's state.
    pub state: State,
    /// The attempt of the current task, counted from 1.
    pub attempt: u16,
}

impl Progress {
    /// Builds the record from its fields, for storage without serde, or to continue a [`Saga`].
    #[must_use]
    pub const fn new(steps: u16, state: State, attempt: u16) -> Self {
        Self {
            steps,
            state,
            attempt,
        }
    }
}

/// The stored saga has another number of steps, or names a step that it does not have. Finish it
/// with the program that began it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct OtherSteps;

impl fmt::Display for OtherSteps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the stored saga has other steps; finish it with the program that began it")
    }
}

impl core::error::Error for OtherSteps {}

/// A [`Saga`] that repeats unanswered tasks and can be cancelled.
///
/// ```
/// use coordination_core::saga::{Orchestrator, Outcome, Retries, State, Task};
/// use coordination_core::{Duration, Instant};
///
/// let mut saga = Orchestrator::new(2, Retries::new(Duration::from_secs(1)));
/// let (mut now, mut tasks) = (Instant::ZERO, Vec::new());
/// loop {
///     if let Some(progress) = saga.poll_persist() {
///         // Store it here.
///         saga.handle_persisted(progress);
///     } else if let Some(task) = saga.poll_task(now) {
///         tasks.push(task);
///         // Call the service here. The second step is never answered.
///         if task != Task::Act(1) {
///             saga.handle_outcome(task, Outcome::Done);
///         }
///     } else if let Some(timeout) = saga.poll_timeout() {
///         now = timeout;
///         saga.handle_timeout(now);
///     } else {
///         break;
///     }
/// }
/// assert_eq!(saga.state(), Some(State::Undone));
/// assert_eq!(tasks[1..4], [Task::Act(1); 3]);
/// assert_eq!(tasks[4..], [Task::Compensate(1), Task::Compensate(0)]);
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Orchestrator {
    saga: Saga,
    retries: Retries,
    /// The attempt of the current task, counted from 1.
    attempt: u16,
    /// The timeout of the attempt in flight, if there is one.
    countdown: Option<Countdown>,
}

impl Orchestrator {
    /// A saga with this number of steps, of which none is done.
    #[must_use]
    pub const fn new(steps: u16, retries: Retries) -> Self {
        Self {
            saga: Saga::new(steps),
            retries,
            attempt: 1,
            countdown: None,
        }
    }

    /// Continues after a restart. The attempt that was in flight counts as timed out.
    ///
    /// # Errors
    ///
    /// [`OtherSteps`].
    pub fn restore(steps: u16, retries: Retries, stored: Progress) -> Result<Self, OtherSteps> {
        let is_step_known = match stored.state {
            State::Acting(step) | State::Compensating(step) | State::Stuck(step) => step < steps,
            State::Done | State::Undone => true,
        };
        if stored.steps != steps || !is_step_known {
            return Err(OtherSteps);
        }

        let mut restored = Self {
            saga: Saga::restore(steps, stored.state),
            retries,
            attempt: stored.attempt,
            countdown: None,
        };
        restored.end_attempt();
        Ok(restored)
    }

    /// Handles a reply to any attempt of the current task. [`Outcome::Unknown`] changes nothing:
    /// the task is repeated when its timeout expires, which is also the backoff.
    pub fn handle_outcome(&mut self, task: Task, outcome: Outcome) {
        // A late reply to an earlier attempt counts too, even between two attempts.
        let was_issued = self.countdown.is_some() || self.attempt > 1;
        if was_issued && outcome != Outcome::Unknown && self.saga.task() == Some(task) {
            self.enter(self.saga.state_after(task, outcome), 1);
        }
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if let Some(countdown) = &self.countdown
            && countdown.is_due(now)
        {
            self.end_attempt();
        }
    }

    /// Compensates the current step, without waiting for its reply, and all steps before it. The
    /// cancellation survives a crash once [`state`](Self::state) is `Some` again. A saga that is
    /// already being undone stays as it is.
    ///
    /// # Errors
    ///
    /// [`TooLate`] if all steps are done. That is final only once [`state`](Self::state) is `Some`:
    /// after a crash before then, the step may still be compensated.
    pub fn cancel(&mut self) -> Result<(), TooLate> {
        match self.saga.state {
            State::Acting(step) => self.enter(State::Compensating(step), 1),
            State::Compensating(_) | State::Stuck(_) | State::Undone => {}
            State::Done => return Err(TooLate),
        }
        Ok(())
    }

    /// Gives a stuck compensation all its attempts again, after an operator has removed the cause.
    ///
    /// # Errors
    ///
    /// [`NotStuck`].
    pub fn retry(&mut self) -> Result<(), NotStuck> {
        self.saga.retry()?;
        self.attempt = 1;
        Ok(())
    }

    /// The record to store. No task is issued until it is durable. Write records in the order
    /// given.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Progress> {
        let state = self.saga.poll_persist()?;
        Some(Progress::new(self.saga.steps, state, self.attempt))
    }

    /// Reports that this record is durable.
    pub fn handle_persisted(&mut self, stored: Progress) {
        if self.poll_persist() == Some(stored) {
            self.saga.handle_persisted(stored.state);
        }
    }

    /// The task to attempt now, once for each attempt. Its timeout starts at `now`.
    pub fn poll_task(&mut self, now: Instant) -> Option<Task> {
        let task = self.saga.poll_task()?;
        self.countdown = Some(Countdown::new(now, self.retries.timeout_of(self.attempt)));
        Some(task)
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.countdown.as_ref().map(Countdown::poll_timeout)
    }

    /// The stored state. `None` while a record is being stored.
    #[must_use]
    pub fn state(&self) -> Option<State> {
        self.saga.state()
    }

    /// Handles an attempt that got no reply: begins the next one, or gives up on the task.
    fn end_attempt(&mut self) {
        let Some(task) = self.saga.task() else {
            return;
        };
        let attempts_max = match task {
            Task::Act(_) => self.retries.step_attempts_max,
            Task::Compensate(_) => self.retries.compensation_attempts_max,
        };

        if self.attempt < attempts_max {
            self.enter(self.saga.state, self.attempt + 1);
        } else {
            self.enter(self.saga.state_after(task, Outcome::Unknown), 1);
        }
    }

    /// Moves to `state` and `attempt`, which must be stored before the attempt begins.
    fn enter(&mut self, state: State, attempt: u16) {
        self.saga.transition_to(state);
        self.attempt = attempt;
        self.countdown = None;
    }
}
