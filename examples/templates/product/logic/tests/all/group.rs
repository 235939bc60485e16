//! A simulated group that updates from release 1 to 2, and the invariants of its turns.
//!
//! Raft is reduced to its guarantees: one log, of which each board has applied a prefix. A command
//! is lost, or committed at any later time, also after its sender has reset.

use lamp_logic::boot::Boot;
use lamp_logic::turns::{Action, Command, Turns};
use lamp_logic::updater::{FRESH_MILLIS, Start, Step, Updater};

pub struct Board {
    pub start: Start,
    /// `None` while it is off, or in its bootloader.
    pub updater: Option<Updater>,
    is_swap_requested: bool,
    applied: usize,
    /// Whether it has committed a command since its start.
    has_rejoined: bool,
}

#[derive(Default)]
pub struct Group {
    /// The voters.
    pub boards: Vec<Board>,
    /// The state after each command.
    pub log: Vec<Turns>,
    /// Commands with their sender, and the time at which they were sent.
    pub in_flight: Vec<(Command, Start, u64)>,
    /// The sender and that time for each committed command.
    committed: Vec<(u8, u64)>,
    pub now: u64,
    pub is_image_bad: bool,
    /// The board that has last tried the bad image, unless the operator has acted since.
    tried_by: Option<u8>,
    pub swaps: usize,
    starts: u64,
}

impl Group {
    pub fn new(size: u8) -> Self {
        let mut group = Self::default();
        group.log.push(Turns::default());
        (1..=size).for_each(|id| group.add(id, Some(2)));
        group
    }

    pub fn turns(&self) -> &Turns {
        self.log.last().unwrap()
    }

    pub fn releases(&self) -> Vec<u32> {
        self.boards
            .iter()
            .map(|board| board.start.running)
            .collect()
    }

    pub fn add(&mut self, id: u8, waiting: Option<u32>) {
        self.boards.push(Board {
            start: Start {
                board: id,
                nonce: 0,
                boot: Boot::Confirmed,
                running: 1,
                waiting,
            },
            updater: None,
            is_swap_requested: false,
            applied: 0,
            has_rejoined: false,
        });
        self.reset(self.boards.len() - 1);
    }

    pub fn remove(&mut self, index: usize) -> u8 {
        let id = self.boards.remove(index).start.board;
        self.tried_by.take_if(|board| *board == id);
        id
    }

    pub fn reset(&mut self, index: usize) {
        let board = &mut self.boards[index];
        let start = &mut board.start;
        if std::mem::take(&mut board.is_swap_requested) {
            start.boot = Boot::OnTrial;
            start.running = start.waiting.take().unwrap();
        } else if start.boot == Boot::OnTrial {
            start.boot = Boot::Reverted;
            start.waiting = Some(std::mem::replace(&mut start.running, 1));
        }
        self.starts += 1;
        start.nonce = self.starts;
        let hangs = self.is_image_bad && start.running == 2;
        board.updater = (!hangs).then(|| Updater::new(*start));
        board.applied = self.log.len() - 1;
        board.has_rejoined = false;
    }

    /// A power cut loses the request for a swap, or the record of a revert.
    pub fn tear_boot_state(&mut self, index: usize) {
        let board = &mut self.boards[index];
        board.updater = None;
        board.is_swap_requested = false;
        if board.start.boot == Boot::Reverted {
            board.start.boot = Boot::Confirmed;
        }
    }

    pub fn clear(&mut self) {
        if let Some(command) = self.turns().clear_command() {
            self.in_flight.push((command, self.boards[0].start, 0));
        }
    }

    pub fn commit(&mut self, index: usize) {
        let (command, sender, sent_at) = self.in_flight.remove(index);
        let mut turns = self.turns().clone();
        turns.apply(command);
        if matches!(command.action, Action::Clear(_)) && turns != *self.turns() {
            self.tried_by = None;
        }
        self.log.push(turns);
        self.committed.push((sender.board, sent_at));
        for board in &mut self.boards {
            board.has_rejoined |= board.start.nonce == sender.nonce;
        }
    }

    /// A board applies up to `commands` more, and takes its next step.
    pub fn step(&mut self, index: usize, commands: usize) {
        let voters: Vec<u8> = self.boards.iter().map(|board| board.start.board).collect();
        let board = &mut self.boards[index];
        let Some(updater) = &mut board.updater else {
            return;
        };
        board.applied = (board.applied + commands).min(self.log.len() - 1);
        let seen = &self.log[board.applied];
        match updater.next(seen, &voters, self.now) {
            Step::Wait(_) => {}
            Step::Execute(command) => {
                let mut changed = seen.clone();
                changed.apply(command);
                assert!(changed != *seen, "a useless command wears the flash");
                self.in_flight.push((command, board.start, self.now));
            }
            Step::Confirm => {
                assert!(board.has_rejoined, "confirmed before it has rejoined");
                board.start.boot = Boot::Confirmed;
                updater.handle_confirmed();
            }
            Step::Swap => self.swap(index),
        }
    }

    fn swap(&mut self, index: usize) {
        let id = self.boards[index].start.board;
        assert_eq!(self.turns().holder(), Some(id), "a swap out of turn");
        assert!(self.boards.len() >= 3, "a swap costs the majority");
        for other in self.boards.iter().filter(|board| board.start.board != id) {
            let is_updating = other.is_swap_requested || other.start.boot == Boot::OnTrial;
            assert!(!is_updating, "two boards update at once");
            let is_fresh = |(sender, sent_at): &(u8, u64)| {
                *sender == other.start.board && self.now - sent_at <= FRESH_MILLIS
            };
            assert!(
                self.committed.iter().any(is_fresh),
                "a voter has no fresh command"
            );
        }
        assert!(self.turns().failure().is_none(), "a failed image spreads");
        if self.is_image_bad {
            assert_eq!(
                *self.tried_by.get_or_insert(id),
                id,
                "a failed image spreads"
            );
        }
        self.boards[index].updater = None;
        self.boards[index].is_swap_requested = true;
        self.swaps += 1;
    }

    /// Runs the boards that are on, without faults, until they have nothing left to do.
    pub fn run(&mut self) {
        for _ in 0..10 {
            (0..self.in_flight.len()).for_each(|_| self.commit(0));
            (0..self.boards.len()).for_each(|index| self.step(index, self.log.len()));
        }
        assert!(self.in_flight.is_empty(), "the boards never rest");
    }

    /// The same, and restarts every board that is off or hangs.
    pub fn finish(&mut self) {
        for _ in 0..2 * self.boards.len() {
            self.run();
            while let Some(off) = self.boards.iter().position(|board| board.updater.is_none()) {
                self.reset(off);
            }
        }
        self.run();
    }
}
