//! Choreographed sagas: there is no orchestrator, and each service knows only its two neighbours.
//!
//! A service that has done its step sends `Go` to the next one, and repeats it until that service
//! reports the result. So messages need no acknowledgements and may be lost, duplicated or delayed,
//! and a service that restarts receives `Go` again.
//!
//! The first service learns the overall result: `Completed` or `Undone`.
//!
//! To cancel a saga, call [`Station::cancel`] at any service that has not done its step yet. The
//! last service accepts a cancellation until the saga is complete.
//!
//! Each service has one state machine, a [`Station`], for each saga, and keeps it for as long as a
//! late message could restart the saga.

use core::fmt;

use clocks::{Duration, Instant};

use super::{NotStuck, Outcome, TooLate};
use crate::countdown::Countdown;

/// A message between neighbouring services.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message {
    /// To the next service: all earlier steps are done, so run yours and report the result.
    Go,
    /// To the previous service: the sender's step and all later ones are done.
    Completed,
    /// To the previous service: the sender's step and all later ones have no remaining effect.
    Undone,
    /// To the previous service: a compensation has failed, and needs an operator.
    Stuck,
}

/// Where a message goes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Neighbour {
    /// The service with the step before.
    Previous,
    /// The service with the step after.
    Next,
}

/// The position of a service in the chain.
#[doc(alias = "position")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Place {
    /// Other services come after this one.
    Inner,
    /// This service has the last step.
    Last,
}

/// The progress of one service, which is also its stored state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum State {
    /// The service has not been asked to run its step yet.
    Idle,
    /// The service's step is running.
    Acting,
    /// The step is done, and the service waits for the result of the later services.
    Waiting,
    /// The step's compensation is running.
    Compensating,
    /// The compensation failed. An operator must repair the cause and call
    /// [`retry`](Station::retry).
    Stuck,
    /// All steps from here on are done.
    Completed,
    /// No step from here on has any remaining effect.
    Undone,
}

/// The next action for the service.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Task {
    /// Run the service's step.
    Act,
    /// Compensate the service's step, if it took effect.
    Compensate,
}

/// This saga has begun before. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Begun;

impl fmt::Display for Begun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this saga has begun before")
    }
}

impl core::error::Error for Begun {}

/// The state machine of one service in one choreographed saga.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Station {
    /// Whether this service is the last one in the chain.
    place: Place,
    state: State,
    /// Whether `state` is durable. No task or message is issued before it is.
    is_stored: bool,
    /// Whether `poll_task` has returned the current task.
    is_task_issued: bool,
    /// Whether a later service is stuck.
    is_blocked: bool,
    /// Whether a reply to the previous service is due.
    is_reply_due: bool,
    /// Whether a `Go` to the next service is due.
    is_go_due: bool,
    /// The timer for retransmitting `Go`.
    countdown: Countdown,
}

impl Station {
    /// Restores a station from its stored state, which is [`State::Idle`] for a new saga. `Go` is
    /// retransmitted after each `timeout`.
    #[must_use]
    pub fn restore(now: Instant, place: Place, stored: State, timeout: Duration) -> Self {
        Self {
            place,
            state: stored,
            is_stored: true,
            is_task_issued: false,
            is_blocked: false,
            // The messages from before a restart may have been lost, so they are sent again.
            is_reply_due: true,
            is_go_due: true,
            countdown: Countdown::new(now, timeout),
        }
    }

    /// Begins the saga. Call it only at the first service.
    ///
    /// # Errors
    ///
    /// [`Begun`].
    pub fn begin(&mut self) -> Result<(), Begun> {
        if self.state != State::Idle {
            return Err(Begun);
        }
        self.transition_to(State::Acting);
        Ok(())
    }

    /// Handles a message from a neighbour. Late or duplicate ones are harmless.
    pub fn handle_message(&mut self, message: Message) {
        match (message, self.state) {
            (Message::Go, State::Idle) => self.transition_to(State::Acting),
            // The previous service repeats `Go` until it has the result.
            (Message::Go, _) => self.is_reply_due = true,
            (Message::Completed, State::Waiting) => self.transition_to(State::Completed),
            (Message::Undone, State::Waiting) => self.transition_to(State::Compensating),
            (Message::Stuck, State::Waiting) => {
                // Pass the first report on at once. The station stays in `Waiting`, because an
                // operator's retry may still produce a result.
                self.is_reply_due |= !self.is_blocked;
                self.is_blocked = true;
            }
            _ => {}
        }
    }

    /// Reports the outcome of the current task. Duplicates and outcomes of other tasks are ignored.
    pub fn handle_outcome(&mut self, task: Task, outcome: Outcome) {
        if !self.is_task_issued || self.task() != Some(task) {
            return;
        }
        self.transition_to(match (task, outcome) {
            (Task::Act, Outcome::Done) if self.place == Place::Last => State::Completed,
            (Task::Act, Outcome::Done) => State::Waiting,
            // The step may have taken effect, so it is compensated too.
            (Task::Act, Outcome::Unknown) => State::Compensating,
            (Task::Act, Outcome::NoEffect) | (Task::Compensate, Outcome::Done) => State::Undone,
            (Task::Compensate, Outcome::NoEffect | Outcome::Unknown) => State::Stuck,
        });
    }

    /// Makes [`poll_task`](Self::poll_task) return the current task again. Call it instead of
    /// [`handle_outcome`](Self::handle_outcome) to retry an attempt that timed out.
    pub const fn repeat_task(&mut self) {
        self.is_task_issued = false;
    }

    /// Refuses this service's step, or compensates it if it has begun; the services before it then
    /// compensate theirs. The cancellation survives a crash once [`state`](Self::state) is `Some`
    /// again. A station that is already being undone stays as it is.
    ///
    /// # Errors
    ///
    /// [`TooLate`] if this service's step is done; ask a later service. That is final only once
    /// [`state`](Self::state) is `Some`: after a crash before then, the step may still be
    /// compensated.
    pub const fn cancel(&mut self) -> Result<(), TooLate> {
        match self.state {
            State::Idle => self.transition_to(State::Undone),
            State::Acting => self.transition_to(State::Compensating),
            State::Compensating | State::Stuck | State::Undone => {}
            State::Waiting | State::Completed => return Err(TooLate),
        }
        Ok(())
    }

    /// Retries the failed compensation, after an operator has removed the cause.
    ///
    /// # Errors
    ///
    /// [`NotStuck`].
    pub fn retry(&mut self) -> Result<(), NotStuck> {
        if self.state != State::Stuck {
            return Err(NotStuck);
        }
        self.transition_to(State::Compensating);
        Ok(())
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.countdown.is_due(now) && self.state == State::Waiting {
            self.is_go_due = true;
            self.countdown.restart(now);
        }
    }

    /// The state to store. The station issues no task or message until it is durable. Write states
    /// in the order given.
    #[must_use]
    pub fn poll_persist(&self) -> Option<State> {
        (!self.is_stored).then_some(self.state)
    }

    /// Reports that this state is durable.
    pub fn handle_persisted(&mut self, now: Instant, stored: State) {
        if stored == self.state && !self.is_stored {
            self.is_stored = true;
            // `poll_transmit` sends only the messages that the new state calls for.
            self.is_reply_due = true;
            self.is_go_due = true;
            self.countdown.restart(now);
        }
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

    /// The next message. It is sent only once the state that it reports is durable.
    pub fn poll_transmit(&mut self) -> Option<(Neighbour, Message)> {
        if !self.is_stored {
            return None;
        }

        let answer = match self.state {
            State::Completed => Some(Message::Completed),
            State::Undone => Some(Message::Undone),
            State::Stuck => Some(Message::Stuck),
            State::Waiting if self.is_blocked => Some(Message::Stuck),
            State::Idle | State::Acting | State::Waiting | State::Compensating => None,
        };
        if core::mem::take(&mut self.is_reply_due)
            && let Some(answer) = answer
        {
            return Some((Neighbour::Previous, answer));
        }

        let sends_go = core::mem::take(&mut self.is_go_due) && self.state == State::Waiting;
        sends_go.then_some((Neighbour::Next, Message::Go))
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        (self.state == State::Waiting).then_some(self.countdown.poll_timeout())
    }

    /// The stored state, or `None` while a write is pending.
    #[must_use]
    pub fn state(&self) -> Option<State> {
        self.is_stored.then_some(self.state)
    }

    /// Whether a later service has reported that it is stuck.
    #[must_use]
    pub const fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    /// The task that the current state calls for.
    const fn task(&self) -> Option<Task> {
        match self.state {
            State::Acting => Some(Task::Act),
            State::Compensating => Some(Task::Compensate),
            _ => None,
        }
    }

    const fn transition_to(&mut self, state: State) {
        self.state = state;
        self.is_stored = false;
        self.is_task_issued = false;
        self.is_blocked = false;
    }
}
