//! Prepaid meters on `Node`, whose firmware differs from board to board. Several installations may
//! share their radio channel.

mod comparison;
mod history;
mod installations;
mod simulation;

use std::cell::Cell;

use clocks::Jitter;
#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{
    Config, ConfigBuilder, Duration, Entry, Failure, Flash, Instant, Node, NodeId, Notice, Origin,
    Outcome, Output, Sink, Source, State,
};

use crate::world::Medium;

const STEP_MILLIS: u64 = 20;
/// Twenty election timeouts.
const PAUSE_MILLIS: u64 = 10_000;
/// The first byte of a comparison's messages.
const COMPARISON: u8 = 3;

/// What an update or a mistake can change.
#[derive(Clone, Copy)]
struct Firmware {
    /// The credit of `Default`.
    first_credit: u32,
    /// A mistake: `apply` also subtracts this board's own reading of a sensor.
    reading: u32,
    alarm: Alarm,
    /// `save` writes nothing for a meter without credit.
    omits_zero: bool,
    /// `save` appends this many bytes, which `load` skips.
    padding: usize,
}

/// What the firmware does with the field that the second release adds.
#[derive(Clone, Copy, PartialEq)]
enum Alarm {
    Unknown,
    Stored,
    /// A mistake: `save` writes the field, and `load` does not read it.
    Forgotten,
    /// The first release, prepared for longer snapshots.
    Skipped,
}

const FIRST: Firmware = Firmware {
    first_credit: 1_000,
    reading: 0,
    alarm: Alarm::Unknown,
    omits_zero: false,
    padding: 0,
};
const RICHER: Firmware = Firmware {
    first_credit: 5_000,
    ..FIRST
};
const WITH_ALARM: Firmware = Firmware {
    alarm: Alarm::Stored,
    ..FIRST
};

thread_local! {
    /// The firmware of the board whose code runs.
    static RUNNING: Cell<Firmware> = const { Cell::new(FIRST) };
    /// How often a meter was saved on this thread.
    static SAVES: Cell<u64> = const { Cell::new(0) };
}

type Order = [u8; 2];

const fn spend(units: u8) -> Order {
    [0, units]
}

const fn set_alarm(level: u8) -> Order {
    [1, level]
}

const fn set_credit(credit: u8) -> Order {
    [2, credit]
}

#[derive(Clone, Copy, PartialEq, Debug)]
struct Meter {
    credit: u32,
    alarm: u8,
}

impl Default for Meter {
    fn default() -> Self {
        let credit = RUNNING.get().first_credit;
        Meter { credit, alarm: 0 }
    }
}

impl State for Meter {
    type Answer = u32;
    const VERSION: u8 = 7;

    fn apply(&mut self, entry: &Entry<'_>) -> u32 {
        match *entry.payload {
            [0, units] => {
                let cost = u32::from(units) + RUNNING.get().reading;
                self.credit = self.credit.saturating_sub(cost);
            }
            [1, level] => self.alarm = level,
            [2, credit] => self.credit = credit.into(),
            _ => panic!("no board sends this"),
        }
        self.credit
    }

    fn save(&self, out: &mut Sink<'_>) {
        SAVES.set(SAVES.get() + 1);
        let firmware = RUNNING.get();
        if self.credit > 0 || !firmware.omits_zero {
            out.put(&self.credit.to_le_bytes());
        }
        if matches!(firmware.alarm, Alarm::Stored | Alarm::Forgotten) {
            out.put(&[self.alarm]);
        }
        out.put(&vec![0; firmware.padding]);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let (firmware, mut alarm) = (RUNNING.get(), 0);
        let credit = from.array().map_or(0, u32::from_le_bytes);
        if firmware.alarm == Alarm::Stored && from.left() > 0 {
            [alarm] = from.array()?;
        }
        if firmware.alarm == Alarm::Skipped || firmware.padding > 0 {
            from.skip_rest();
        }
        Some(Meter { credit, alarm })
    }
}

type Machine = Node<Meter, Flash<Medium, Vec<u8>, 16>, Order, Vec<u8>>;

struct Board {
    name: &'static str,
    id: NodeId,
    seeds: Vec<NodeId>,
    firmware: Firmware,
    flash: Medium,
    node: Option<Machine>,
    notices: Vec<Notice>,
    failure: Option<Failure<()>>,
    /// What `apply` has answered to the commands of this board.
    answers: Vec<u32>,
    /// How often it has saved its state.
    saves: u64,
}

/// The index of the sending board, the id of the receiver, and the bytes.
type Frame = (usize, NodeId, Vec<u8>);

struct Field {
    boards: Vec<Board>,
    loss_percent: u64,
    /// Whether the boards of different installations hear each other.
    is_in_range: bool,
    quiet_after: Option<Duration>,
    /// Changes each frame when it is sent. An empty frame is lost.
    tamper: fn(&mut Frame),
    /// The sender and the first byte of each frame.
    sent: Vec<(usize, u8)>,
    chance: Jitter,
    now: Instant,
    air: Vec<Frame>,
}

impl Field {
    fn new(seed: u64) -> Self {
        Field {
            boards: Vec::new(),
            loss_percent: 0,
            is_in_range: false,
            quiet_after: None,
            tamper: |_| {},
            sent: Vec::new(),
            chance: Jitter::new(seed),
            now: Instant::ZERO,
            air: Vec::new(),
        }
    }

    /// A house whose boards are all seeds, and have used 100 of their credit of 1,000.
    fn house(seed: u64, boards: u64) -> Self {
        let mut field = Field::new(seed);
        field.install("house", (boards, boards), FIRST);
        assert_eq!(field.order(0, spend(100)), Some(900));
        field
    }

    /// Starts new boards, of which the first are the seeds, and waits until all vote.
    fn install(&mut self, name: &'static str, (boards, seeds): (u64, u64), firmware: Firmware) {
        for id in 1..=boards {
            self.boards.push(Board {
                name,
                id: NodeId::new(id),
                seeds: (1..=seeds).map(NodeId::new).collect(),
                firmware,
                flash: Medium::new(6),
                node: None,
                notices: Vec::new(),
                failure: None,
                answers: Vec::new(),
                saves: 0,
            });
            self.start(self.boards.len() - 1);
        }
        self.settle();
    }

    fn start(&mut self, index: usize) {
        let board = &mut self.boards[index];
        RUNNING.set(board.firmware);
        let idle = self.quiet_after.into_iter();
        let settings = idle.fold(Config::builder(board.id), ConfigBuilder::quiet_after);
        let (name, seeds) = (board.name, &board.seeds);
        let origin = Origin::Seeds { name, seeds };
        let disk = Flash::new(board.flash.clone(), vec![0; 4096]);
        let memory = (vec![0; 1024], Default::default());
        let seed = self.chance.below(u64::MAX);
        board.node = Some(Node::start(settings, origin, disk, memory, seed, self.now).unwrap());
    }

    fn erase(&mut self, index: usize) {
        self.boards[index].flash = Medium::new(6);
        self.start(index);
    }

    fn update(&mut self, index: usize, firmware: Firmware) {
        self.boards[index].firmware = firmware;
        self.start(index);
        self.run(3_000);
    }

    fn turn(&mut self, index: usize, message: Option<(NodeId, &[u8])>, order: Option<Order>) {
        let (board, now) = (&mut self.boards[index], self.now);
        let Some(node) = &mut board.node else { return };
        RUNNING.set(board.firmware);
        let out = &mut |output: Output<'_, Meter, Order>| match output {
            Output::Send { to, bytes } => {
                self.sent.push((index, bytes[0]));
                self.air.push((index, to, bytes.to_vec()));
            }
            Output::Answer {
                outcome: Outcome::Done(answer),
                ..
            } => board.answers.push(answer),
            _ => {}
        };
        let handled = message.map_or(Ok(()), |(from, bytes)| node.handle(now, from, bytes, out));
        if let Some(order) = order {
            node.execute(now, order, out);
        }
        let served = handled.and_then(|()| node.serve(now, out));
        board.saves += SAVES.take();
        board.notices.extend(node.poll_notice());
        if let Err(failure) = served {
            assert_eq!(failure, Failure::Snapshot, "board {index}");
            (board.node, board.failure) = (None, Some(Failure::Snapshot));
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis / STEP_MILLIS {
            self.now = self.now.saturating_add(Duration::from_millis(STEP_MILLIS));
            for mut frame in std::mem::take(&mut self.air) {
                (self.tamper)(&mut frame);
                self.deliver(&frame);
            }
            (0..self.boards.len()).for_each(|index| self.turn(index, None, None));
        }
    }

    fn deliver(&mut self, (from, to, bytes): &Frame) {
        let (name, sender) = (self.boards[*from].name, self.boards[*from].id);
        // The boards do not always hear a frame in the same order.
        let first = self.below(self.boards.len());
        for index in (first..self.boards.len()).chain(0..first) {
            let board = &self.boards[index];
            let hears = board.id == *to && (self.is_in_range || board.name == name);
            if hears && self.chance.below(100) >= self.loss_percent {
                self.turn(index, Some((sender, bytes)), None);
            }
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.chance.below(bound as u64) as usize
    }

    #[track_caller]
    fn run_until(&mut self, is_so: impl Fn(&Self) -> bool) {
        for _ in 0..600 {
            if is_so(self) {
                return;
            }
            self.run(200);
        }
        panic!("it does not come to that: {:?}", self.credits());
    }

    /// Waits until each running board votes in a committed configuration, and has a leader.
    #[track_caller]
    fn settle(&mut self) {
        let is_ready = |node: &Machine| {
            node.raft().is_some_and(|raft| {
                let is_final = !raft.is_joint() && raft.configuration_index() <= raft.commit();
                raft.is_voter() && is_final && raft.leader().is_some()
            })
        };
        self.run_until(|it| it.boards.iter().flat_map(|it| &it.node).all(is_ready));
        self.run(1_000);
    }

    /// Gives a board one command, and returns the answer that comes within 200 ms.
    fn order(&mut self, index: usize, order: Order) -> Option<u32> {
        let before = self.boards[index].answers.len();
        self.turn(index, None, Some(order));
        self.run(200);
        self.boards[index].answers.get(before).copied()
    }

    /// Enough commands without an effect that every board takes a snapshot.
    fn fill_log(&mut self, index: usize) {
        (0..80).for_each(|_| _ = self.order(index, spend(0)));
    }

    fn node(&self, index: usize) -> &Machine {
        self.boards[index].node.as_ref().expect("it runs")
    }

    fn leader(&self) -> usize {
        let leads = |node: &Machine| node.raft().is_some_and(|raft| raft.is_leader());
        let mut nodes = self.boards.iter().map(|board| &board.node);
        nodes
            .position(|node| node.as_ref().is_some_and(leads))
            .expect("a board leads")
    }

    fn credits(&self) -> Vec<u32> {
        let nodes = self.boards.iter().flat_map(|board| &board.node);
        nodes.map(|node| node.state().credit).collect()
    }

    fn outvoted(&self) -> Vec<usize> {
        let is_outvoted = |index: &usize| self.boards[*index].node.iter().any(Node::is_outvoted);
        (0..self.boards.len()).filter(is_outvoted).collect()
    }

    fn notices(&self) -> Vec<Notice> {
        let notices = self.boards.iter().flat_map(|board| &board.notices);
        notices.copied().collect()
    }
}
