//! Node 1 runs through the C API, and nodes 2 and 3 on the runner, as the README describes.

use core::cell::{Cell, RefCell};
use core::ffi::{c_int, c_void};
use core::future::poll_fn;
use core::mem::MaybeUninit;
use core::pin::pin;
use core::task::{Context, Poll, Waker};
use std::collections::VecDeque;
use std::prelude::rust_2024::*;
use std::{thread_local, vec};

use links::{Instant, Link, NodeId, Timer};
use raft_driver::embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash,
};
use raft_driver::runner::{self, BlockingFlash, Settings};

use crate::api::*;
use crate::node::Node;
use crate::types::{Config, Info, Timers};
use crate::{Command, Resources, sizes};

const FLASH_BYTES: u32 = 4 * 4096;
const KEY: [u8; 32] = [7; 32];
const SEEDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

/// The sender and the bytes.
type Frame = (u8, Vec<u8>);

thread_local! {
    static NOW: Cell<u64> = const { Cell::new(0) };
    /// By the receiver's id.
    static FRAMES: RefCell<[VecDeque<Frame>; 4]> = RefCell::default();
    static FLASH: RefCell<Vec<u8>> = RefCell::new(vec![0xff; 4 * FLASH_BYTES as usize]);
    static ANSWER: Cell<Option<u32>> = const { Cell::new(None) };
}

/// Adds the lengths of the commands.
#[unsafe(no_mangle)]
extern "C" fn quorate_app_apply(state: *mut c_void, _: *const c_void, len: usize) -> u32 {
    // SAFETY: the state is aligned and long enough.
    let sum = unsafe { &mut *state.cast::<u32>() };
    *sum += len as u32;
    *sum
}

/// The drivers of the board with this id. All boards use their own range of one flash.
struct Board(u8);

impl ErrorType for Board {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Board {
    const READ_SIZE: usize = 1;

    fn read(&mut self, at: u32, to: &mut [u8]) -> Result<(), Self::Error> {
        FLASH.with_borrow(|flash| to.copy_from_slice(&flash[at as usize..][..to.len()]));
        Ok(())
    }

    fn capacity(&self) -> usize {
        4 * FLASH_BYTES as usize
    }
}

impl NorFlash for Board {
    const WRITE_SIZE: usize = 4;
    const ERASE_SIZE: usize = 4096;

    fn write(&mut self, at: u32, from: &[u8]) -> Result<(), Self::Error> {
        FLASH.with_borrow_mut(|flash| flash[at as usize..][..from.len()].copy_from_slice(from));
        Ok(())
    }

    fn erase(&mut self, from: u32, to: u32) -> Result<(), Self::Error> {
        self.write(from, &vec![0xff; (to - from) as usize])
    }
}

impl Timer for Board {
    fn now(&self) -> Instant {
        Instant::from_micros(NOW.get())
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        until(|| (self.now() >= deadline).then_some(())).await;
    }
}

impl Link for Board {
    type DriverError = ();

    fn message_bytes_max(&self) -> usize {
        sizes::FRAME_BYTES
    }

    async fn send(&mut self, to: NodeId, frame: &[u8]) -> Result<(), links::Error<()>> {
        FRAMES.with_borrow_mut(|all| all[to.value() as usize].push_back((self.0, frame.into())));
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), links::Error<()>> {
        let (from, frame) = until(|| take_frame(self.0)).await;
        buffer[..frame.len()].copy_from_slice(&frame);
        Ok((NodeId::new(from.into()), frame.len()))
    }
}

fn until<T>(check: impl Fn() -> Option<T>) -> impl Future<Output = T> {
    poll_fn(move |_| check().map_or(Poll::Pending, Poll::Ready))
}

fn take_frame(id: u8) -> Option<Frame> {
    FRAMES.with_borrow_mut(|all| all[usize::from(id)].pop_front())
}

extern "C" fn read(_: *mut c_void, at: u32, to: *mut c_void, len: usize) -> c_int {
    // SAFETY: the header promises this many bytes.
    let to = unsafe { core::slice::from_raw_parts_mut(to.cast(), len) };
    Board(1).read(at, to).is_err().into()
}

extern "C" fn write(_: *mut c_void, at: u32, from: *const c_void, len: usize) -> c_int {
    // SAFETY: the header promises this many bytes.
    let from = unsafe { core::slice::from_raw_parts(from.cast(), len) };
    Board(1).write(at, from).is_err().into()
}

extern "C" fn erase(_: *mut c_void, at: u32, len: usize) -> c_int {
    Board(1).erase(at, at + len as u32).is_err().into()
}

extern "C" fn send(_: *mut c_void, to: u8, frame: *const c_void, len: usize) -> c_int {
    // SAFETY: the header promises this many bytes.
    let frame = unsafe { core::slice::from_raw_parts(frame.cast::<u8>(), len) };
    FRAMES.with_borrow_mut(|all| all[usize::from(to)].push_back((1, frame.into())));
    0
}

extern "C" fn done(_: *mut c_void, _: u32, result: c_int, answer: u32) {
    assert_eq!(result, 0);
    ANSWER.set(Some(answer));
}

fn config() -> Config {
    Config {
        sizes: sizes::HASH,
        flash_start: FLASH_BYTES,
        flash_end: 2 * FLASH_BYTES,
        timers: Timers::default(),
        id: 1,
        seed_count: 3,
        entropy: NOW.get() + 1,
        key: KEY,
        context: core::ptr::null_mut(),
        read: Some(read),
        write: Some(write),
        erase: Some(erase),
        send: Some(send),
        done: Some(done),
        seeds: core::array::from_fn(|index| index as u8 + 1),
    }
}

#[test]
fn c_node_follows_leads_and_rejoins_among_rust_nodes() {
    let mut resources = [const { Resources::new() }; 2];
    let mut id = 1;
    let [(second, mut second_runner), (third, mut third_runner)] =
        resources.each_mut().map(|resources| {
            id += 1;
            let settings = Settings::new(NodeId::new(id.into()), &SEEDS, &KEY, id.into());
            let start = u32::from(id) * FLASH_BYTES;
            let flash = BlockingFlash(Board(id), start..start + FLASH_BYTES);
            runner::new(settings, flash, Board(id), Board(id), resources)
        });
    let mut memory = Box::new(MaybeUninit::<Node>::zeroed());
    let node = memory.as_mut_ptr();
    let init = || {
        // SAFETY: here and below, the node and all other arguments are valid.
        let result = unsafe { quorate_init(node, size_of::<Node>(), &config()) };
        assert_eq!(result, 0);
    };
    let leader = || {
        let mut info = Info::default();
        // SAFETY: as above.
        assert_eq!(unsafe { quorate_status(node, &mut info) }, 0);
        (info.is_voter == 1).then_some(info.leader)
    };
    let execute = async || {
        // SAFETY: as above.
        let result = unsafe { quorate_execute(node, 1, c"C".as_ptr().cast(), 1) };
        assert_eq!(result, 0);
        until(|| ANSWER.take()).await
    };

    let mut script = pin!(async {
        let command = Command::new(b"Rust").unwrap();
        for round in 0..40 {
            assert_eq!(second.execute(&command).await, Ok(5 * round + 4));
            assert_eq!(execute().await, 5 * round + 5);
        }
        // After an erase, it needs a snapshot from a Rust node.
        // SAFETY: as above.
        assert_eq!(unsafe { quorate_deinit(node) }, 0);
        Board(1).erase(FLASH_BYTES, 2 * FLASH_BYTES).unwrap();
        init();
        until(|| leader().filter(|id| matches!(id, 2 | 3))).await;
        assert_eq!(execute().await, 201);
        // With one other voter left, the transfer has to choose the C node.
        second.remove_member(SEEDS[2]).await.unwrap();
        until(|| leader().filter(|id| matches!(id, 1 | 2))).await;
        second.transfer_leadership().await.unwrap();
        until(|| leader().filter(|id| *id == 1)).await;
        assert_eq!(second.execute(&command).await, Ok(205));
        assert_eq!(third.peek(|state| state.0[0] >= 200), Some(true));
    });
    let mut runs = [Box::pin(second_runner.run()), Box::pin(third_runner.run())];
    let context = &mut Context::from_waker(Waker::noop());
    init();
    while script.as_mut().poll(context).is_pending() {
        assert!(NOW.replace(NOW.get() + 1000) < 120_000_000, "no progress");
        for run in &mut runs {
            assert!(run.as_mut().poll(context).is_pending());
        }
        if let Some((from, frame)) = take_frame(1) {
            // SAFETY: as above.
            let result = unsafe { quorate_receive(node, from, frame.as_ptr().cast(), frame.len()) };
            assert_eq!(result, 0);
        }
        // SAFETY: as above.
        assert_eq!(unsafe { quorate_poll(node, NOW.get(), &mut 0) }, 0);
    }
}
