//! Three versions of a state, and the history that all nodes must agree on.

use std::cell::RefCell;

use raft_driver::runner::StateMachine;
use serde::{Deserialize, Serialize};

thread_local! {
    /// The ids of the commands in the order in which any node has applied them.
    pub(super) static HISTORY: RefCell<Vec<u32>> = const { RefCell::new(Vec::new()) };
}

/// An id, and padding.
pub(super) type Command = (u32, heapless::String<250>);

pub(super) fn command(id: u32, bytes: usize) -> Command {
    (id, "x".repeat(bytes).as_str().try_into().unwrap())
}

pub(super) trait Ledger: StateMachine<Command = Command, Answer = u32> + 'static {
    fn count(&self) -> u32;
}

/// Checks a command against the history. `sum` is that of the ids before it.
fn note(count: &mut u32, sum: &mut u64, id: u32) -> u32 {
    HISTORY.with_borrow_mut(|history| {
        let before = history[..*count as usize].iter();
        let expected: u64 = before.map(|id| u64::from(*id)).sum();
        assert_eq!(*sum, expected, "a wrong state");
        match history.get(*count as usize) {
            Some(known) => assert_eq!(*known, id, "a committed command was replaced"),
            None => {
                assert!(!history.contains(&id), "command {id} took effect twice");
                history.push(id);
            }
        }
    });
    (*count, *sum) = (*count + 1, *sum + u64::from(id));
    *count
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Old {
    count: u32,
    sum: u64,
    /// It makes snapshots of more than one chunk.
    last: heapless::String<250>,
}

impl StateMachine for Old {
    type Command = Command;
    type Answer = u32;

    fn apply(&mut self, (id, text): Command) -> u32 {
        self.last = text;
        note(&mut self.count, &mut self.sum, id)
    }
}

impl Ledger for Old {
    fn count(&self) -> u32 {
        self.count
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct New {
    last: heapless::Vec<u8, 250>,
    sum: u64,
    count: u32,
}

impl StateMachine for New {
    type Command = Command;
    type Answer = u32;
    const VERSION: u8 = 1;

    fn apply(&mut self, (id, text): Command) -> u32 {
        self.last = text.into_bytes();
        note(&mut self.count, &mut self.sum, id)
    }

    fn upgrade(_: u8, bytes: &[u8]) -> Option<Self> {
        let Old { count, sum, last } = Self::decode(bytes)?;
        let last = last.into_bytes();
        Some(Self { last, sum, count })
    }
}

impl Ledger for New {
    fn count(&self) -> u32 {
        self.count
    }
}

/// Like `Old`, but it cannot read commands with more than 60 bytes of padding.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Narrow(Old);

impl StateMachine for Narrow {
    type Command = (u32, heapless::String<60>);
    type Answer = u32;

    fn apply(&mut self, (id, text): Self::Command) -> u32 {
        self.0.apply(command(id, text.len()))
    }
}

/// The state of `Old` after a new field, which only the command `NEW_COMMAND` changes.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Revertible {
    pub(super) is_set: bool,
    old: Old,
}

pub(super) const NEW_COMMAND: u32 = 1_000_000;

impl StateMachine for Revertible {
    type Command = Command;
    type Answer = u32;
    const VERSION: u8 = 1;

    fn apply(&mut self, command: Command) -> u32 {
        self.is_set |= command.0 == NEW_COMMAND;
        self.old.apply(command)
    }

    fn upgrade(_: u8, bytes: &[u8]) -> Option<Self> {
        let old = Self::decode(bytes)?;
        Some(Self { is_set: false, old })
    }

    fn downgrade(&self) -> Option<(u8, impl Serialize)> {
        Some((0, &self.old))
    }
}

impl Ledger for Revertible {
    fn count(&self) -> u32 {
        self.old.count()
    }
}
