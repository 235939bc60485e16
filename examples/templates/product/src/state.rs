//! The replicated state. Replace the lamp's part with yours, and keep `turns`.
//!
//! `next/state.rs` shows how to change it once boards are in use.

use lamp_logic::turns::{self, Turns};
use raft_driver::runner::StateMachine;
use serde::{Deserialize, Serialize};

use crate::Node;

#[derive(Default, Serialize, Deserialize)]
pub struct State {
    pub turns: Turns,
    /// The lamp is on after an odd number.
    pub presses: u32,
}

/// Add variants only at the end, so that stored commands keep their meaning.
#[derive(Serialize, Deserialize)]
pub enum Command {
    Turns(turns::Command),
    Press,
}

impl Command {
    /// The command for a press of this board's button.
    pub fn press(_node: Node, _board: u8) -> Self {
        Self::Press
    }
}

impl StateMachine for State {
    type Command = Command;
    /// The presses so far.
    type Answer = u32;

    fn apply(&mut self, command: Command) -> u32 {
        match command {
            Command::Turns(command) => self.turns.apply(command),
            Command::Press => self.presses = self.presses.wrapping_add(1),
        }
        self.presses
    }
}
