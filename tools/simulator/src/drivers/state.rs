//! Wraps a state machine and records what it applied, so that the invariants about clients need not
//! interpret commands.

use core::cell::RefCell;
use core::fmt::Debug;

use proof_kit::Random;
use raft_core::Entry;
use raft_driver::{Sink, Source, State, save};

use super::driven::{Fact, client};
use crate::contract::Applied;

/// A state machine with a generator of client commands.
pub trait Asked: State<Answer: Debug> + Clone + Debug {
    /// Generates a typical command. Cover every kind, and let some touch the same data.
    fn command(chance: &mut Random) -> Vec<u8>;
}

/// The answer to a command is its place.
#[derive(Clone, Default, Debug)]
pub(super) struct Witnessed<S> {
    state: S,
    pub(super) place: u32,
    /// What was applied since somebody looked here.
    pub(super) news: RefCell<Vec<Fact>>,
}

impl<S: Asked> State for Witnessed<S> {
    type Answer = u32;
    const VERSION: u8 = S::VERSION;

    fn apply(&mut self, command: &Entry<'_>) -> u32 {
        let payload = command.payload.get(4..).unwrap_or_default();
        let answer = self.state.apply(&Entry {
            payload,
            ..*command
        });
        let saved = save(&self.state, command.id, |_| ()).checksum;
        self.place += 1;
        let what = format!("{answer:?}, state {saved:08x}");
        let fact = Fact::Applied(self.place, client(command.payload), what);
        self.news.get_mut().push(fact);
        self.place
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.place.to_le_bytes());
        self.state.save(out);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let place = u32::from_le_bytes(from.array()?);
        // A state without bytes is a new one.
        let is_new = from.left() == 0;
        let state = if is_new { S::default() } else { S::load(from)? };
        let news = RefCell::default();
        Some(Witnessed { state, place, news })
    }
}

impl Asked for Applied {
    fn command(chance: &mut Random) -> Vec<u8> {
        vec![chance.below(256) as u8; chance.index(40)]
    }
}
