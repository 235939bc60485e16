//! A board that runs a `Node` or a runner, one step at a time, on a flash in a file.
//!
//! The test is the board's clock and its network. This file is compiled twice: in today's tests,
//! and with the previous release as a module of `released.rs.in`. The parent module has the one
//! call that differs.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::future::poll_fn;
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use raft_driver::flashlog::embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash,
};
use raft_driver::links::{self, Link, Timer};
use raft_driver::runner::{self, BlockingFlash, Resources, Settings, StateMachine};
use raft_driver::{
    Config, Entry, Flash, Instant, NodeId, Outcome, Output, Place, Role, Sink, Source, State,
};
use serde::{Deserialize, Serialize};

pub(crate) const FLASH_BYTES: usize = 32 * 4096;
pub(crate) const WINDOW_BYTES: usize = 4096;
const SNAPSHOT_BYTES: usize = 4000;
const FRAME_BYTES: usize = 256;
const SEEDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
/// The runner yields between its pieces of work, so one step polls it this often.
const POLLS: usize = 32;

/// The id of the sender or the receiver, and the bytes.
pub(crate) type Message = (u64, Vec<u8>);

/// What a board gets in one step.
#[derive(Serialize, Deserialize)]
pub(crate) struct Input {
    pub(crate) micros: u64,
    pub(crate) received: Vec<Message>,
    /// A new command, once the previous one has its outcome.
    pub(crate) command: Option<u16>,
}

/// What a board has done in one step.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) sent: Vec<Message>,
    /// If the command has ended: whether it was acknowledged.
    pub(crate) outcome: Option<bool>,
    pub(crate) applied: Vec<u16>,
    pub(crate) is_leader: bool,
    pub(crate) is_voter: bool,
}

/// Each call is one step.
pub(crate) type Board = Box<dyn FnMut(Input) -> Report>;

/// All commands, in the order in which they were applied.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct History(Vec<u16>);

impl State for History {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        let bytes = command.payload.try_into().unwrap();
        self.0.push(u16::from_le_bytes(bytes));
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.value(&self.0);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        from.value().map(History)
    }
}

impl StateMachine for History {
    type Command = u16;
    type Answer = ();

    fn apply(&mut self, command: u16) {
        self.0.push(command);
    }
}

pub(crate) type Node = raft_driver::Node<
    History,
    Flash<FlashFile, Vec<u8>, SNAPSHOT_BYTES>,
    [u8; 2],
    Vec<u8>,
    [Place<[u8; 2]>; 8],
    3,
    FRAME_BYTES,
>;

pub(crate) fn start_node(id: u64, flash: &Path, seed: u64) -> Node {
    let settings = Config::builder(NodeId::new(id));
    let disk = Flash::new(FlashFile::open(flash), vec![0; 2 * WINDOW_BYTES]);
    let memory = (vec![0; WINDOW_BYTES], Default::default());
    let origin = super::origin(&SEEDS);
    Node::start(settings, origin, disk, memory, seed, Instant::ZERO).unwrap()
}

pub(crate) fn with_node(mut node: Node) -> Board {
    Box::new(move |input| {
        let (now, mut report) = (Instant::from_micros(input.micros), Report::default());
        let out = &mut |output: Output<'_, History, [u8; 2]>| match output {
            Output::Send { to, bytes } => report.sent.push((to.value(), bytes.to_vec())),
            Output::Answer { outcome, .. } => report.outcome = Some(outcome == Outcome::Done(())),
            _ => {}
        };
        for (from, bytes) in input.received {
            node.handle(now, NodeId::new(from), &bytes, out).unwrap();
        }
        if let Some(command) = input.command {
            node.execute(now, command.to_le_bytes(), out);
        }
        node.serve(now, out).unwrap();

        report.applied = node.state().0.clone();
        report.is_leader = node.raft().is_some_and(|raft| raft.is_leader());
        report.is_voter = node.raft().is_some_and(|raft| raft.is_voter());
        report
    })
}

pub(crate) fn with_runner(id: u64, flash: &Path, seed: u64) -> Board {
    let port = Port::default();
    let settings = Settings::new(NodeId::new(id), &SEEDS, &[7; 32], seed);
    let flash = BlockingFlash(FlashFile::open(flash), 0..FLASH_BYTES as u32);
    let resources = Resources::<History, WINDOW_BYTES, SNAPSHOT_BYTES, FRAME_BYTES, 3>::new();
    let resources = Box::leak(Box::new(resources));
    let (node, mut runner) = runner::new(settings, flash, port.clone(), port.clone(), resources);
    let mut running = Box::pin(async move { runner.run().await });
    let mut call = None;

    Box::new(move |input| {
        let (context, mut report) = (&mut Context::from_waker(Waker::noop()), Report::default());
        port.0.borrow_mut().micros = input.micros;
        port.0.borrow_mut().received.extend(input.received);
        if let Some(command) = input.command {
            call = Some(Box::pin(async move { node.execute(&command).await }));
        }
        for _ in 0..POLLS {
            if let Some(Poll::Ready(result)) = call.as_mut().map(|it| it.as_mut().poll(context)) {
                report.outcome = Some(result.is_ok());
                call = None;
            }
            if let Poll::Ready(error) = running.as_mut().poll(context) {
                panic!("board {id} has stopped: {error}");
            }
        }

        report.sent = std::mem::take(&mut port.0.borrow_mut().sent);
        report.applied = node.peek(|state| state.0.clone()).unwrap_or_default();
        report.is_leader = node.status().is_some_and(|it| it.role == Role::Leader);
        report.is_voter = node.is_voter();
        report
    })
}

/// The link and the timer of a runner. They wake no task, because each step polls the runner.
#[derive(Clone, Default)]
struct Port(Rc<RefCell<Traffic>>);

#[derive(Default)]
struct Traffic {
    micros: u64,
    received: VecDeque<Message>,
    sent: Vec<Message>,
}

impl Timer for Port {
    fn now(&self) -> Instant {
        Instant::from_micros(self.0.borrow().micros)
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        when(|| (self.now() >= deadline).then_some(())).await;
    }
}

impl Link for Port {
    type DriverError = ();

    fn message_bytes_max(&self) -> usize {
        FRAME_BYTES
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), links::Error<()>> {
        let message = (to.value(), message.to_vec());
        self.0.borrow_mut().sent.push(message);
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), links::Error<()>> {
        let (from, bytes) = when(|| self.0.borrow_mut().received.pop_front()).await;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok((NodeId::new(from), bytes.len()))
    }
}

fn when<T>(mut look: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
    poll_fn(move |_| look().map_or(Poll::Pending, Poll::Ready))
}

/// A flash that outlives the board's process.
pub(crate) struct FlashFile(File);

impl FlashFile {
    fn open(path: &Path) -> Self {
        Self(File::options().read(true).write(true).open(path).unwrap())
    }

    fn at(&mut self, offset: u32) -> &mut File {
        self.0.seek(SeekFrom::Start(offset.into())).unwrap();
        &mut self.0
    }
}

impl ErrorType for FlashFile {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for FlashFile {
    const READ_SIZE: usize = 1;

    fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        self.at(offset).read_exact(bytes).unwrap();
        Ok(())
    }

    fn capacity(&self) -> usize {
        FLASH_BYTES
    }
}

impl NorFlash for FlashFile {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 4096;

    fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        self.at(offset).write_all(bytes).unwrap();
        Ok(())
    }

    fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        self.write(from, &vec![0xff; (to - from) as usize])
    }
}
