//! Rolling upgrades of three boards that run a `Node` or a runner, under writes at every board.
//!
//! A board with the previous release is a process, and one with today's code runs inside the test.
//! The test is the clock and the network of both, so each run has the same history.

mod firmware;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, mem};

use loopback::Process;
use raft_core::ENTRY_HEADER_BYTES;
use tempfile::TempDir;

use self::Release::{Previous, Today};
use self::firmware::{Board, FLASH_BYTES, Input, Message, Report, WINDOW_BYTES};
use super::{orders, variable};
use crate::world::seeded as origin;

const STEP_MICROS: u64 = 10_000;
/// A group that needs more than a simulated minute for one goal is stuck.
const STEPS_MAX: usize = 6_000;
/// More entries than a log window holds, so a board that has missed them needs a snapshot.
const BEYOND_WINDOW: usize = WINDOW_BYTES / ENTRY_HEADER_BYTES + 1;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Release {
    Previous,
    Today,
}

/// What the boards run.
struct Firmware {
    /// Its name for the released program.
    name: &'static str,
    /// Starts today's code with an id, a flash and a seed.
    today: fn(u64, &Path, u64) -> Board,
}

impl Firmware {
    fn start(&self, release: Release, id: u64, flash: &Path, seed: u64) -> Board {
        if release == Today {
            return (self.today)(id, flash, seed);
        }
        let mut command = Command::new(variable("BOARDS_RELEASED"));
        command.args([self.name, &id.to_string()]).arg(flash);
        let process = Process::spawn_piped(command.arg(seed.to_string())).unwrap();
        Box::new(move |input| {
            let line = serde_json::to_string(&input).unwrap();
            process.tell(&line).expect("the board runs");
            serde_json::from_str(&process.output.recv().expect("the board runs")).unwrap()
        })
    }
}

/// A board that has power.
struct Running {
    board: Board,
    release: Release,
    micros: u64,
    inbox: Vec<Message>,
    /// The command that waits for its outcome.
    pending: Option<u16>,
    /// How many of its commands were acknowledged.
    acknowledged: usize,
    report: Report,
}

struct Group {
    firmware: Firmware,
    /// Declared before the directory, so that the processes are dropped first.
    boards: [Option<Running>; 3],
    directory: TempDir,
    starts: u64,
    submitted: u16,
    acknowledged: Vec<u16>,
    /// The longest history that a board has applied.
    history: Vec<u16>,
}

impl Group {
    fn new(firmware: Firmware) -> Self {
        let mut group = Group {
            firmware,
            boards: [None, None, None],
            directory: tempfile::tempdir().unwrap(),
            starts: 0,
            submitted: 0,
            acknowledged: Vec::new(),
            history: Vec::new(),
        };
        for index in 0..3 {
            fs::write(group.flash(index), vec![0xff; FLASH_BYTES]).unwrap();
            group.start(index, Previous);
        }
        group.run_until("three voters", |group| {
            group.running().all(|it| it.report.is_voter)
        });
        group.commit_at_each_board();
        group
    }

    fn flash(&self, index: usize) -> PathBuf {
        self.directory.path().join(index.to_string())
    }

    fn running(&self) -> impl Iterator<Item = &Running> {
        self.boards.iter().flatten()
    }

    fn start(&mut self, index: usize, release: Release) {
        self.starts += 1;
        let (id, flash) = (index as u64 + 1, self.flash(index));
        self.boards[index] = Some(Running {
            board: self.firmware.start(release, id, &flash, self.starts),
            release,
            micros: 0,
            inbox: Vec::new(),
            pending: None,
            acknowledged: 0,
            report: Report::default(),
        });
    }

    /// Lets a board take one step, with a new command unless one is in flight.
    fn step(&mut self, index: usize) {
        let Some(running) = &mut self.boards[index] else {
            return;
        };
        let command = running.pending.is_none().then(|| {
            self.submitted += 1;
            self.submitted
        });
        running.pending = running.pending.or(command);
        running.micros += STEP_MICROS;
        running.report = (running.board)(Input {
            micros: running.micros,
            received: mem::take(&mut running.inbox),
            command,
        });

        if let Some(is_acknowledged) = running.report.outcome {
            let command = running.pending.take().expect("one outcome for a command");
            if is_acknowledged {
                self.acknowledged.push(command);
                running.acknowledged += 1;
            }
        }
        let applied = &running.report.applied;
        if applied.starts_with(&self.history) {
            self.history.clone_from(applied);
        }
        assert!(self.history.starts_with(applied), "the boards disagree");

        for (to, bytes) in mem::take(&mut running.report.sent) {
            if let Some(receiver) = &mut self.boards[to as usize - 1] {
                receiver.inbox.push((index as u64 + 1, bytes));
            }
        }
    }

    #[track_caller]
    fn run_until(&mut self, goal: &str, is_reached: impl Fn(&Self) -> bool) {
        for _ in 0..STEPS_MAX {
            if is_reached(self) {
                return;
            }
            (0..3).for_each(|index| self.step(index));
        }
        panic!("the group does not reach {goal}");
    }

    /// Runs until each board has had some commands acknowledged. The followers forward theirs.
    #[track_caller]
    fn commit_at_each_board(&mut self) {
        for running in self.boards.iter_mut().flatten() {
            running.acknowledged = 0;
        }
        self.run_until("commands at each board", |group| {
            group.running().all(|it| it.acknowledged >= 3)
        });
    }

    /// Cuts a board's power, and starts it again once the others have committed `missed` commands.
    #[track_caller]
    fn replace(&mut self, index: usize, release: Release, missed: usize) {
        self.boards[index] = None;
        self.commit_at_each_board();
        let goal = self.history.len() + missed;
        self.run_until("the missed commands", |group| group.history.len() >= goal);
        self.start(index, release);
        self.commit_at_each_board();
    }

    fn leader(&self) -> Release {
        let leader = self.running().find(|it| it.report.is_leader);
        leader.expect("a board leads").release
    }

    /// Checks that each acknowledged command was applied, and that none was applied twice.
    fn check_history(&self) {
        let applied = BTreeSet::from_iter(&self.history);
        assert_eq!(applied.len(), self.history.len());
        let lost = Vec::from_iter(self.acknowledged.iter().filter(|it| !applied.contains(it)));
        assert!(lost.is_empty(), "{lost:?}");
    }
}

fn upgrade(firmware: Firmware, [first, second, last]: [usize; 3]) {
    let mut group = Group::new(firmware);
    // A new follower takes the snapshot of an old leader, and forwards its commands to it.
    group.replace(first, Today, BEYOND_WINDOW);
    assert_eq!(group.leader(), Previous);
    // This board catches up from the log.
    group.replace(second, Today, 0);
    // An old follower takes the snapshot of a new leader, and forwards its commands to it.
    group.replace(last, Previous, BEYOND_WINDOW);
    assert_eq!(group.leader(), Today);
    group.replace(last, Today, 0);
    // The update is rolled back, and each board starts from what today's code has stored.
    for index in [first, second, last] {
        group.replace(index, Previous, 0);
    }
    group.check_history();
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn nodes_are_replaced_one_at_a_time() {
    for order in orders() {
        let firmware = Firmware {
            name: "node",
            today: |id, flash, seed| firmware::with_node(firmware::start_node(id, flash, seed)),
        };
        upgrade(firmware, order);
    }
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn runners_are_replaced_one_at_a_time() {
    for order in orders() {
        let firmware = Firmware {
            name: "runner",
            today: firmware::with_runner,
        };
        upgrade(firmware, order);
    }
}
