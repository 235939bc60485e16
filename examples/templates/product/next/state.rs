//! Version 1 of the replicated state, which also records the board of the last press.

use lamp_logic::turns::{self, Turns};
use raft_driver::runner::StateMachine;
use serde::{Deserialize, Serialize};

use crate::Node;

#[derive(Default, Serialize, Deserialize)]
pub struct State {
    pub turns: Turns,
    /// The lamp is on after an odd number.
    pub presses: u32,
    /// Only the new command changes it, so `downgrade` loses nothing until that is used.
    pub last_board: Option<u8>,
}

/// Add variants only at the end, so that stored commands keep their meaning.
#[derive(Serialize, Deserialize)]
pub enum Command {
    Turns(turns::Command),
    Press,
    PressAt(u8),
}

impl Command {
    /// The command for a press of this board's button.
    pub fn press(node: Node, board: u8) -> Self {
        // An old image stops at a command that it cannot read.
        if node.is_group_updated() {
            defmt::info!("all boards know the command PressAt");
            Self::PressAt(board)
        } else {
            Self::Press
        }
    }
}

impl StateMachine for State {
    type Command = Command;
    /// The presses so far.
    type Answer = u32;
    const VERSION: u8 = 1;

    fn apply(&mut self, command: Command) -> u32 {
        match command {
            Command::Turns(command) => self.turns.apply(command),
            Command::Press => self.presses = self.presses.wrapping_add(1),
            Command::PressAt(board) => {
                self.presses = self.presses.wrapping_add(1);
                self.last_board = Some(board);
            }
        }
        self.presses
    }

    fn upgrade(_version: u8, bytes: &[u8]) -> Option<Self> {
        // A tuple is stored like a struct with the same fields.
        let (turns, presses) = Self::decode(bytes)?;
        Some(Self {
            turns,
            presses,
            last_board: None,
        })
    }

    fn downgrade(&self) -> Option<(u8, impl Serialize)> {
        Some((0, (&self.turns, self.presses)))
    }
}
