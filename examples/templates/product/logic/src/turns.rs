//! The replicated record of whose turn it is to update.
//!
//! A board takes the turn, every other voter answers, and the board begins its swap. It ends the
//! turn from its new image, or records a failure from its old one. `updater.rs` decides when.
//!
//! A command may be committed late, or twice. So each names the number of the turn that its sender
//! has seen, and has no effect on another. These types are stored, and read by the old and the new
//! image alike: never change their fields, or the effect of a command.

use serde::{Deserialize, Serialize};

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Turns {
    /// The number of the latest turn.
    pub(crate) number: u32,
    pub(crate) turn: Option<Turn>,
    /// The highest release for which a swap has begun.
    pub(crate) release_begun: u32,
    failure: Option<Failure>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Turn {
    pub(crate) claim: Claim,
    /// One bit for each id.
    answers: [u32; 8],
    pub(crate) has_begun: bool,
}

impl Turn {
    pub(crate) fn has_answer_of(&self, board: u8) -> bool {
        self.answers[usize::from(board / 32)] & 1 << (board % 32) != 0
    }
}

/// A board's wish to swap.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Claim {
    pub board: u8,
    /// Random, and new at each start of the board.
    pub nonce: u64,
    pub release: u32,
}

/// An image that has not passed its trial.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Failure {
    pub board: u8,
    pub release: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Command {
    number: u32,
    pub action: Action,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Action {
    /// Takes the free turn, or renews the board's own, which discards the answers.
    Take(Claim),
    /// Shows that this board can commit a command.
    Answer(u8),
    /// From now on, the holder may have swapped.
    Begin,
    End,
    /// Ends the turn, and bars its release and all lower ones.
    Fail,
    /// The operator lifts that bar.
    Clear(Failure),
}

impl Turns {
    pub fn apply(&mut self, command: Command) {
        if command.number != self.number {
            return;
        }
        match (command.action, &mut self.turn) {
            (Action::Take(claim), turn) => {
                let is_free = turn
                    .as_ref()
                    .is_none_or(|turn| turn.claim.board == claim.board);
                if is_free && self.failure_barring(claim.release).is_none() {
                    self.number = self.number.wrapping_add(1);
                    self.turn = Some(Turn {
                        claim,
                        answers: [0; 8],
                        has_begun: false,
                    });
                }
            }
            (Action::Answer(board), Some(turn)) => {
                turn.answers[usize::from(board / 32)] |= 1 << (board % 32);
            }
            (Action::Begin, Some(turn)) => {
                turn.has_begun = true;
                self.release_begun = self.release_begun.max(turn.claim.release);
            }
            (Action::End, _) => self.turn = None,
            (Action::Fail, Some(turn)) => {
                let Claim { board, release, .. } = turn.claim;
                self.failure = Some(Failure { board, release });
                self.turn = None;
            }
            (Action::Clear(cleared), _) => {
                self.failure.take_if(|failure| *failure == cleared);
            }
            (Action::Answer(_) | Action::Begin | Action::Fail, None) => {}
        }
    }

    /// The board whose turn it is.
    pub fn holder(&self) -> Option<u8> {
        self.turn.as_ref().map(|turn| turn.claim.board)
    }

    pub fn failure(&self) -> Option<Failure> {
        self.failure
    }

    /// The operator's command that lets a failed image be tried again, if there is one.
    pub fn clear_command(&self) -> Option<Command> {
        Some(self.command(Action::Clear(self.failure?)))
    }

    pub(crate) fn failure_barring(&self, release: u32) -> Option<Failure> {
        self.failure.filter(|failure| release <= failure.release)
    }

    pub(crate) fn command(&self, action: Action) -> Command {
        Command {
            number: self.number,
            action,
        }
    }
}
