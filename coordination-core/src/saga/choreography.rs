//! Choreographed sagas: there is no orchestrator, and each service knows only its two neighbours.
//!
//! A service that has done its step sends `Go` to the next one, and repeats it until that one
//! reports the result. So messages need no acknowledgements and may be lost, duplicated or delayed,
//! and a service that restarts is told again.
//!
//! The first service learns the overall result: `Completed` or `Undone`.
//!
//! To cancel a saga, call [`Station::cancel`] at any service that has not done its step yet. The
//! last service accepts until the saga is complete.
//!
//! Each service has one [`Station`] for each saga, and keeps it for as long as a late message could
//! restart the saga.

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
    /// Others come after it.
    Inner,
    /// It has the last step.
    Last,
}

/// The progress of one service, which is also its stored state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum State {
    /// Its turn has not come yet.
    Idle,
    /// Its step is running.
    Acting,
    /// Its step is done, and it waits for the later services.
    Waiting,
    /// Its compensation is running.
    Compensating,
    /// Its compensation failed. An operator must repair the cause and call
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
    /// Run its step.
    Act,
    /// Compensate its step, if that took effect.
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

/// The part of one service in one saga.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Station {
    place: Place,
    state: State,
    is_stored: bool,
    /// Whether `poll_task` has returned the current task.
    is_given: bool,
    /// Whether a later service is stuck.
    is_blocked: bool,
    /// Whether a reply to the previous service is due.
    owes_answer: bool,
    /// Whether a `Go` to the next service is due.
    owes_go: bool,
    countdown: Countdown,
}

impl Station {
    /// Restores a station from its stored state, which is [`State::Idle`] for a new saga. `Go` is
    /// retransmitted after each `patience`.
    #[must_use]
    pub fn restore(now: Instant, place: Place, stored: State, patience: Duration) -> Self {
        Self {
            place,
            state: stored,
            is_stored: true,
            is_given: false,
            is_blocked: false,
            owes_answer: true,
            owes_go: true,
            countdown: Countdown::new(now, patience),
        }
    }

    /// The first service begins the saga.
    ///
    /// # Errors
    ///
    /// [`Begun`].
    pub fn begin(&mut self) -> Result<(), Begun> {
        if self.state != State::Idle {
            return Err(Begun);
        }
        self.become_next(State::Acting);
        Ok(())
    }

    /// Handles a message from a neighbour. Late or duplicate ones are harmless.
    pub fn handle_message(&mut self, message: Message) {
        match (message, self.state) {
            (Message::Go, State::Idle) => self.become_next(State::Acting),
            (Message::Go, _) => self.owes_answer = true,
            (Message::Completed, State::Waiting) => self.become_next(State::Completed),
            (Message::Undone, State::Waiting) => self.become_next(State::Compensating),
            (Message::Stuck, State::Waiting) => {
                self.owes_answer |= !self.is_blocked;
                self.is_blocked = true;
            }
            _ => {}
        }
    }

    /// Reports the outcome of the current task. Duplicates and outcomes of other tasks are ignored.
    pub fn handle_outcome(&mut self, task: Task, outcome: Outcome) {
        if !self.is_given || self.task() != Some(task) {
            return;
        }
        self.become_next(match (task, outcome) {
            (Task::Act, Outcome::Done) if self.place == Place::Last => State::Completed,
            (Task::Act, Outcome::Done) => State::Waiting,
            (Task::Act, Outcome::Unknown) => State::Compensating,
            (Task::Act, Outcome::NoEffect) | (Task::Compensate, Outcome::Done) => State::Undone,
            (Task::Compensate, Outcome::NoEffect | Outcome::Unknown) => State::Stuck,
        });
    }

    /// Gives out the current task again. Call it in place of
    /// [`handle_outcome`](Self::handle_outcome) to retry an attempt that timed out.
    pub const fn repeat_task(&mut self) {
        self.is_given = false;
    }

    /// Refuses this service's step, or compensates it if it has begun; the services before it then
    /// compensate theirs. The cancellation survives a crash once [`state`](Self::state) is `Some`
    /// again. A station that is already being undone stays as it is.
    ///
    /// # Errors
    ///
    /// [`TooLate`] if its step is done; ask a later service.
    /// That is final only once [`state`](Self::state) is `Some`:
    /// after a crash before then, the step may still be compensated.
    pub const fn cancel(&mut self) -> Result<(), TooLate> {
        match self.state {
            State::Idle => self.become_next(State::Undone),
            State::Acting => self.become_next(State::Compensating),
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
        self.become_next(State::Compensating);
        Ok(())
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.countdown.is_due(now) && self.state == State::Waiting {
            self.owes_go = true;
            self.countdown.restart(now);
        }
    }

    /// What has to be stored before anything else happens. Write states in the order given.
    #[must_use]
    pub fn poll_persist(&self) -> Option<State> {
        (!self.is_stored).then_some(self.state)
    }

    /// Reports that this state is durable.
    pub fn handle_persisted(&mut self, now: Instant, stored: State) {
        if stored == self.state && !self.is_stored {
            self.is_stored = true;
            (self.owes_answer, self.owes_go) = (true, true);
            self.countdown.restart(now);
        }
    }

    /// The task to run now. Each is returned once.
    pub fn poll_task(&mut self) -> Option<Task> {
        if self.is_given || !self.is_stored {
            return None;
        }
        let task = self.task()?;
        self.is_given = true;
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
        if core::mem::take(&mut self.owes_answer)
            && let Some(answer) = answer
        {
            return Some((Neighbour::Previous, answer));
        }
        let goes = core::mem::take(&mut self.owes_go) && self.state == State::Waiting;
        goes.then_some((Neighbour::Next, Message::Go))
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

    /// Whether one of the services after it is stuck.
    #[must_use]
    pub const fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    const fn task(&self) -> Option<Task> {
        match self.state {
            State::Acting => Some(Task::Act),
            State::Compensating => Some(Task::Compensate),
            _ => None,
        }
    }

    const fn become_next(&mut self, state: State) {
        self.state = state;
        (self.is_stored, self.is_given) = (false, false);
        self.is_blocked = false;
    }
}
