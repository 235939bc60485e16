//! The model of a register, whose value is the list of all changes applied to it.

use clocks::{Canonical, Instant};
use paxos_core::register::{Floor, Outcome};
use paxos_core::synod::Memory;
use paxos_core::{Config, Epoch, register};
use proof_kit::Out;
use quorum::systems::Threshold;

use super::judge::{End, Fact};
use super::node::{MEMORY, Want, bytes};
use super::votes::Value;

pub(super) type State = register::State<Value>;
pub(super) type Register = register::Register<Value, Threshold, Threshold>;

/// The list of changes, as digits with this base. Each change has a digit of its own.
pub(super) const BASE: Value = 8;

/// No value, where there was one.
const DELETED: Value = Value::MAX;

pub(super) fn code(state: &State) -> Value {
    match state.is_deleted() {
        true => DELETED,
        false => *state.value(),
    }
}

/// A member, and the application that wants something of it.
#[derive(Clone, Hash)]
pub(super) struct User {
    pub(super) register: Register,
    /// What the application is about, the digit of its change, and whether it has had a turn
    /// before.
    wish: Option<(Want, Value, bool)>,
    config: Config<Threshold, Threshold>,
    fault: &'static str,
}

impl User {
    pub(super) fn new(
        register: Register,
        config: Config<Threshold, Threshold>,
        fault: &'static str,
    ) -> Self {
        User {
            register,
            wish: None,
            config,
            fault,
        }
    }

    pub(super) fn ask(&mut self, now: Instant, want: Want, digit: u8, out: &mut Out<Fact>) {
        if self.wish.is_some() {
            return;
        }
        if want == Want::Forget {
            if let Some(memory) = self.forget() {
                out.replace(MEMORY, &bytes(&memory));
                self.register = Register::restore(self.config, memory, 0);
            }
        } else if self.register.request(now).is_ok() {
            self.wish = Some((want, digit.into(), false));
            out.tell(Fact::Began);
        }
    }

    /// What is left of the register once it is forgotten, if it may be.
    fn forget(&self) -> Option<Memory<State>> {
        let memory = self.register.resting()?;
        if self.fault == "forgets-early" && memory.vote()?.value.is_deleted() {
            let floor = Floor::from_bytes(&bytes(&memory.promised()?));
            return Memory::above_in(Epoch::FIRST, floor.ok()?);
        }
        Memory::above_in(Epoch::FIRST, memory.vote().and(memory.forget())?)
    }

    /// The application decides, and is told what came of it.
    pub(super) fn serve(&mut self, now: Instant, out: &mut Out<Fact>) -> bool {
        if let Some((want, digit, was_asked)) = &mut self.wish
            && let Some(turn) = self.register.poll_turn(now)
        {
            let list = turn.current().map_or(0, |state| *state.value());
            let mut longer = list * BASE + *digit;
            if self.fault == "changes-twice" {
                longer = longer * BASE + *digit;
            }
            match want {
                Want::Change => turn.write(longer),
                Want::ChangeOnce if !*was_asked => turn.write(longer),
                Want::Stop => turn.stop(longer),
                Want::Delete => turn.delete(),
                _ => turn.keep(),
            }
            *was_asked = true;
            return true;
        }
        let Some(outcome) = self.register.poll_outcome() else {
            return false;
        };
        let (end, state) = match outcome {
            Outcome::Applied(state) if state.is_deleted() => (End::Deleted, None),
            Outcome::Applied(state) => (End::Applied, Some(state)),
            Outcome::Stopped(state) => (End::Stopped, Some(state)),
            Outcome::Kept(state) => (End::Kept, state),
            Outcome::Unknown(state) => (End::Unknown, state),
        };
        let list = state.map_or(0, |state| *state.value());
        let digit = self.wish.take().map_or(0, |(_, digit, _)| digit);
        out.tell(Fact::Ended(end, digit, list));
        true
    }
}
