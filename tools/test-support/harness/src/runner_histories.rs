//! Histories of raft-driver's async runner, driven by bytes: for fuzzing and seeded tests.
//!
//! The network has the key and terminates each board's sealed link itself. So a forged message
//! passes authentication and reaches the runner, and a forged record passes flashlog's checksums.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::num::NonZeroU32;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use raft_driver::flashlog::Journal;
use raft_driver::links::sealed::{Sessions, Start};
use raft_driver::links::{Error, Link, Timer};
use raft_driver::runner::{self, BlockingFlash, Handle, Resources, Settings, StateMachine};
use raft_driver::{Instant, NodeId, serde};

use crate::bytes::Bytes;
use crate::flash_chips::{Chip, Kind};

const OPERATIONS_MAX: usize = 100;
const KEY: [u8; 32] = [7; 32];
const SEEDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
const RANGE: std::ops::Range<u32> = 0..4096;

#[derive(Default, serde::Serialize, serde::Deserialize)]
#[serde(crate = "raft_driver::serde")]
struct Count(u32);

impl StateMachine for Count {
    /// Padding, so that a few commands cause a snapshot.
    type Command = [u32; 12];
    type Answer = u32;

    fn apply(&mut self, _: [u32; 12]) -> u32 {
        self.0 = self.0.wrapping_add(1);
        self.0
    }
}

/// What a history has reached.
#[derive(Clone, Copy, Default, Debug)]
pub struct Reached {
    /// The highest answer to a command.
    pub count: u32,
    /// Messages and journals that were forged.
    pub forgeries: u32,
    /// Runners that ended with an error.
    pub stops: u32,
}

type Queue<T> = RefCell<VecDeque<T>>;

#[derive(Default)]
struct Wires {
    micros: Cell<u64>,
    reached: Cell<Reached>,
    /// Sealed frames, with their sender and receiver.
    sent: RefCell<Vec<(usize, NodeId, Vec<u8>)>>,
    arrived: [Queue<(NodeId, Vec<u8>)>; 3],
    calls: [Queue<u8>; 3],
}

impl Wires {
    fn note(&self, change: impl FnOnce(&mut Reached)) {
        let mut reached = self.reached.get();
        change(&mut reached);
        self.reached.set(reached);
    }
}

/// The link and the timer of a board. It needs no wakers, because every board is polled in turn.
#[derive(Clone)]
struct Port(usize, Rc<Wires>);

fn take<T>(queue: &Queue<T>) -> impl Future<Output = T> {
    poll_fn(|_| (queue.borrow_mut().pop_front()).map_or(Poll::Pending, Poll::Ready))
}

impl Timer for Port {
    fn now(&self) -> Instant {
        Instant::from_micros(self.1.micros.get())
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        let passed = || (self.now() >= deadline).then_some(());
        poll_fn(|_| passed().map_or(Poll::Pending, Poll::Ready)).await;
    }
}

impl Link for Port {
    type DriverError = ();

    fn message_bytes_max(&self) -> usize {
        256
    }

    async fn send(&mut self, to: NodeId, frame: &[u8]) -> Result<(), Error<()>> {
        self.1.sent.borrow_mut().push((self.0, to, frame.to_vec()));
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), Error<()>> {
        let (from, frame) = take(&self.1.arrived[self.0]).await;
        buffer[..frame.len()].copy_from_slice(&frame);
        Ok((from, frame.len()))
    }
}

async fn call(node: Handle<'_, Count>, wires: &Wires, choice: u8) {
    let before = wires.reached.get().count;
    let member = SEEDS[usize::from(choice) % 3];
    let (answer, least) = match choice % 16 {
        0 => (node.remove_member(member).await.map(|()| 0), 0),
        1 => (node.transfer_leadership().await.map(|()| 0), 0),
        2..6 => (node.read(|count| count.0).await, before),
        _ => (node.execute(&[!0; 12]).await, before.saturating_add(1)),
    };
    let Ok(count) = answer else { return };
    let is_honest = wires.reached.get().forgeries == 0;
    assert!(!is_honest || count >= least, "a command was lost");
    wires.note(|reached| reached.count = reached.count.max(count));
}

async fn board(port: Port, chip: Chip<1, 4, 1024>, entropy: u64) {
    let Port(board, wires) = port.clone();
    let mut resources = Resources::<Count, 1024, 16, 256, 3>::new();
    let settings = Settings::new(SEEDS[board], &SEEDS, &KEY, entropy);
    let flash = BlockingFlash(chip, RANGE);
    let (node, mut runner) = runner::new(settings, flash, port.clone(), port, &mut resources);
    let mut calls = pin!(async {
        loop {
            call(node, &wires, take(&wires.calls[board]).await).await;
        }
    });
    let mut run = pin!(runner.run());
    let error = poll_fn(|context| {
        let _ = calls.as_mut().poll(context);
        run.as_mut().poll(context)
    })
    .await;
    assert!(wires.reached.get().forgeries > 0, "{error}");
    wires.note(|reached| reached.stops += 1);
}

struct Group {
    wires: Rc<Wires>,
    chips: [Chip<1, 4, 1024>; 3],
    boards: [Option<Pin<Box<dyn Future<Output = ()>>>>; 3],
    /// For each board, the other ends of its sealed link.
    ends: [[Sessions<1>; 3]; 3],
    /// Messages in plain text, with their sender and receiver.
    flying: VecDeque<(usize, usize, Vec<u8>)>,
}

impl Group {
    fn restart(&mut self, at: usize) {
        let (port, entropy) = (Port(at, self.wires.clone()), self.wires.micros.get());
        self.boards[at] = Some(Box::pin(board(port, self.chips[at].clone(), entropy)));
    }

    fn poll(&mut self, at: usize) {
        for _ in 0..4 {
            let context = &mut Context::from_waker(Waker::noop());
            self.boards[at].take_if(|board| board.as_mut().poll(context).is_ready());
        }
        for (from, to, mut frame) in self.wires.sent.take() {
            let Some(to) = SEEDS.iter().position(|seed| *seed == to) else {
                continue;
            };
            let end = &mut self.ends[from][to];
            if let Ok(Some(message)) = end.open(SEEDS[from], &mut frame) {
                self.flying.push_back((from, to, message.to_vec()));
            }
            if let Some((board, frame)) = end.poll_handshake() {
                end.handle_handshake_sent(board);
                let mut arrived = self.wires.arrived[from].borrow_mut();
                arrived.push_back((SEEDS[to], frame.to_vec()));
            }
        }
    }

    fn deliver(&mut self, (from, to, message): (usize, usize, Vec<u8>)) {
        let mut frame = [0; 256];
        if let Ok(len) = self.ends[to][from].seal(SEEDS[to], &message, &mut frame) {
            let arrival = (SEEDS[from], frame[..len].to_vec());
            self.wires.arrived[to].borrow_mut().push_back(arrival);
        }
        self.poll(to);
    }

    /// Delivers what is in flight, in steps of 50 ms.
    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            self.wires.micros.set(self.wires.micros.get() + 50_000);
            for flight in std::mem::take(&mut self.flying) {
                self.deliver(flight);
            }
            (0..3).for_each(|at| self.poll(at));
        }
    }

    fn forge_record(&mut self, at: usize, bytes: &mut Bytes<'_>) {
        let (mut records, chip) = (Vec::new(), self.chips[at].clone());
        let each = |record: &[u8]| records.push(record.to_vec());
        let journal = Journal::open_range(chip, RANGE, &mut [0; 2048], each);
        let mut journal = journal.expect("the journal is intact");
        let position = bytes.below(records.len() + 1);
        match records.get_mut(position) {
            Some(_) if bytes.one_in(4) => drop(records.remove(position)),
            Some(record) => forge(record, bytes),
            None => records.push(invent(bytes)),
        }
        let parts: Vec<[&[u8]; 1]> = records.iter().map(|it| [it.as_slice()]).collect();
        let records: Vec<&[&[u8]]> = parts.iter().map(|it| it.as_slice()).collect();
        // A journal without room for it stays as it was.
        let _ = journal.begin_anew(&records);
        self.restart(at);
    }
}

fn invent(bytes: &mut Bytes<'_>) -> Vec<u8> {
    let len = bytes.below(40);
    bytes.take(len).to_vec()
}

fn forge(content: &mut Vec<u8>, bytes: &mut Bytes<'_>) {
    let at = bytes.below(content.len() + 1);
    match (bytes.below(4), content.get_mut(at)) {
        (0, _) => content.truncate(at),
        (1, _) | (_, None) => content.extend(invent(bytes)),
        (_, Some(byte)) => *byte = bytes.u8(),
    }
}

/// Three runners through calls, lost messages and power cuts, and then forged messages and records.
///
/// # Panics
///
/// A runner panics. Or, before the first forgery, one stops or an acknowledged command is lost.
pub fn runner_boards(data: &[u8]) {
    run_boards(data);
}

/// [`runner_boards`], with the cases that it reached.
pub fn run_boards(data: &[u8]) -> Reached {
    let end = |seed| Sessions::new(seed, &KEY, Start::new(NonZeroU32::MIN, 0));
    let mut group = Group {
        wires: Rc::default(),
        chips: [(); 3].map(|()| Chip::new(Kind::Plain, 4)),
        boards: [None, None, None],
        ends: [(); 3].map(|()| SEEDS.map(|seed| end(seed).expect("a small id"))),
        flying: VecDeque::new(),
    };
    (0..3).for_each(|at| group.restart(at));
    group.run(40);
    let mut bytes = Bytes::new(data);
    let honest_operations = bytes.below(OPERATIONS_MAX);
    for done in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        let at = bytes.below(3);
        let operation = operation % if done < honest_operations { 12 } else { 16 };
        let is_forgery = operation >= 12;
        group.wires.note(|it| it.forgeries += u32::from(is_forgery));
        match operation {
            0 => group.restart(at),
            1 => drop(group.flying.remove(at)),
            2..6 => group.wires.calls[at].borrow_mut().push_back(bytes.u8()),
            6..12 => group.run(1 + 3 * at),
            12 => group.forge_record(at, &mut bytes),
            13 => group.deliver(((at + 1) % 3, at, invent(&mut bytes))),
            _ => {
                if let Some(mut flight) = group.flying.remove(at) {
                    forge(&mut flight.2, &mut bytes);
                    group.deliver(flight);
                }
            }
        }
    }
    group.run(4);
    group.wires.reached.get()
}
