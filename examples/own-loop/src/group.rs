//! Three boards in virtual time, with flash in RAM. Bytes can choose what happens to them.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;

use raft_driver::embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash,
};
use raft_driver::{Duration, Instant, NodeId, Outcome};

use crate::board::{self, Board, Input};

const MEMBERS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
const FLASH_BYTES: usize = 16 << 10;
const TICK: Duration = Duration::from_millis(20);

/// A flash that outlives its board.
#[derive(Clone)]
pub(crate) struct Chip(Rc<RefCell<[u8; FLASH_BYTES]>>);

impl ErrorType for Chip {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Chip {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), Self::Error> {
        bytes.copy_from_slice(&self.0.borrow()[offset as usize..][..bytes.len()]);
        Ok(())
    }

    fn capacity(&self) -> usize {
        FLASH_BYTES
    }
}

impl NorFlash for Chip {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 4 << 10;

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        self.0.borrow_mut()[from as usize..to as usize].fill(0xff);
        Ok(())
    }

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), Self::Error> {
        let cells = &mut self.0.borrow_mut()[offset as usize..][..bytes.len()];
        cells
            .iter_mut()
            .zip(bytes)
            .for_each(|(cell, byte)| *cell &= byte);
        Ok(())
    }
}

pub(crate) struct Group {
    pub(crate) boards: Vec<Board<Chip>>,
    pub(crate) chips: [Chip; 3],
    /// The board that neither sends nor receives.
    pub(crate) cut_off: Option<usize>,
    /// The sums that clients were told.
    pub(crate) answers: BTreeSet<u64>,
    /// The messages in flight, each with its sender and its receiver.
    network: VecDeque<(usize, usize, Vec<u8>)>,
    now: Instant,
    seed: u64,
}

impl Group {
    /// Starts three empty boards, and gives them the time to form their group.
    pub(crate) fn new(seed: u64) -> Self {
        let mut group = Self {
            boards: Vec::new(),
            chips: [(); 3].map(|()| Chip(Rc::new(RefCell::new([0xff; FLASH_BYTES])))),
            cut_off: None,
            answers: BTreeSet::new(),
            network: VecDeque::new(),
            now: Instant::ZERO,
            seed: seed << 32,
        };
        group.boards = (0..3).map(|index| group.start(index)).collect();
        group.run(10_000);
        group
    }

    fn start(&mut self, index: usize) -> Board<Chip> {
        self.seed += 1;
        let chip = self.chips[index].clone();
        board::start(MEMBERS[index], chip, self.seed, self.now).expect("the board starts")
    }

    pub(crate) fn restart(&mut self, index: usize) {
        self.boards[index] = self.start(index);
    }

    pub(crate) fn turn(&mut self, index: usize, input: Input<'_>) {
        let send = |to: NodeId, bytes: &[u8]| {
            let to = to.value() as usize - 1;
            self.network.push_back((index, to, bytes.to_vec()));
        };
        let answer = |_, outcome| {
            if let Outcome::Done(sum) = outcome {
                // Each command adds to the sum, so a repeated one means that a command was lost.
                assert!(self.answers.insert(sum), "two commands made the sum {sum}");
            }
        };
        let turned = board::turn(&mut self.boards[index], self.now, input, send, answer);
        turned.expect("the board runs");
    }

    fn deliver(&mut self, (from, to, bytes): &(usize, usize, Vec<u8>)) {
        if ![Some(*from), Some(*to)].contains(&self.cut_off) {
            self.turn(*to, Input::Message(MEMBERS[*from], bytes));
        }
    }

    fn tick(&mut self) {
        self.now = self.now.saturating_add(TICK);
        (0..3).for_each(|index| self.turn(index, Input::Timeout));
    }

    /// Lets time pass, and delivers all messages.
    pub(crate) fn run(&mut self, millis: u64) {
        for _ in 0..millis * 1_000 / TICK.as_micros() {
            self.tick();
            while let Some(message) = self.network.pop_front() {
                self.deliver(&message);
            }
        }
    }

    pub(crate) fn sums(&self) -> [u64; 3] {
        [0, 1, 2].map(|index| self.boards[index].state().0)
    }

    /// One byte chooses an event, and the board or the message that it happens to.
    fn step(&mut self, byte: u8) {
        let (choice, index) = (usize::from(byte >> 4), usize::from(byte >> 4) % 3);
        let position = choice % self.network.len().max(1);
        match byte & 15 {
            0..=3 => self.turn(index, Input::Command([1])),
            4..=7 => self
                .network
                .remove(position)
                .iter()
                .for_each(|it| self.deliver(it)),
            8 => self.network.extend(self.network.get(position).cloned()),
            9 => drop(self.network.remove(position)),
            10 => self.tick(),
            11..=13 => self.run(20 * choice as u64),
            14 => self.cut_off = (choice < 9).then_some(index),
            _ => self.restart(index),
        }
    }
}

/// Runs the events that `steps` choose. Once the faults end, the boards must agree, keep every
/// acknowledged command, and take a new one.
pub(crate) fn check(steps: &[u8]) {
    let mut group = Group::new(0);
    steps.iter().for_each(|byte| group.step(*byte));
    group.cut_off = None;
    group.run(20_000);

    let [sum, ..] = group.sums();
    assert!(group.answers.last() <= Some(&sum), "a command was lost");
    group.turn(0, Input::Command([1]));
    group.run(1_000);
    assert_eq!(group.sums(), [sum + 1; 3]);
}
