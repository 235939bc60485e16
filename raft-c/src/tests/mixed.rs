//! Tests of a mixed group, as the README describes it: node 1 is written in C, and nodes 2 and 3
//! use the Rust runner. The link's MTU is small, so messages are sent in fragments.

use core::cell::{Cell, RefCell};
use core::ffi::{CStr, c_char, c_int, c_void};
use core::future::poll_fn;
use core::mem::transmute_copy;
use core::pin::pin;
use core::task::{Context, Poll, Waker};
use std::collections::VecDeque;
use std::ffi::CString;
use std::path::Path;
use std::prelude::rust_2024::*;
use std::{thread_local, vec};

use links::fragments::{CHECKSUM_BYTES, Fragmented};
use links::{Instant, Link, NodeId, Timer};
use raft_driver::embedded_storage::nor_flash::{
    ErrorType, NorFlash, NorFlashErrorKind, ReadNorFlash,
};
use raft_driver::runner::{self, BlockingFlash, Handle, Settings};

use crate::api::*;
use crate::error::Error;
use crate::sizes::{FRAME_BYTES, MTU_BYTES};
use crate::{Command, Resources, State};

const FLASH_BYTES: u32 = 4 * 4096;
const KEY: [u8; 32] = [7; 32];
const SEEDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];

/// The sender and the bytes.
type Frame = (u8, Vec<u8>);

thread_local! {
    /// The simulated time in microseconds.
    static NOW: Cell<u64> = const { Cell::new(0) };
    /// The frames in flight, indexed by the receiver's id.
    static FRAMES: RefCell<[VecDeque<Frame>; 4]> = RefCell::default();
    static FLASH: RefCell<Vec<u8>> = RefCell::new(vec![0xff; 4 * FLASH_BYTES as usize]);
}

/// The drivers of the board with this id. The Rust boards use their own range of one flash.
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
        MTU_BYTES
    }

    async fn send(&mut self, to: NodeId, frame: &[u8]) -> Result<(), links::Error<()>> {
        push_frame(to.value() as usize, self.0, frame);
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), links::Error<()>> {
        let (from, frame) = until(|| take_frame(self.0)).await;
        buffer[..frame.len()].copy_from_slice(&frame);
        Ok((NodeId::new(from.into()), frame.len()))
    }
}

/// Waits until `check` returns `Some`. It needs no waker, because `with_group` polls in each step.
fn until<T>(check: impl Fn() -> Option<T>) -> impl Future<Output = T> {
    poll_fn(move |_| check().map_or(Poll::Pending, Poll::Ready))
}

fn push_frame(to: usize, from: u8, frame: &[u8]) {
    assert!(frame.len() <= MTU_BYTES);
    FRAMES.with_borrow_mut(|all| all[to].push_back((from, frame.into())));
}

fn take_frame(id: u8) -> Option<Frame> {
    FRAMES.with_borrow_mut(|all| all[usize::from(id)].pop_front())
}

/// The C node's `send` callback.
extern "C" fn send(_: *mut c_void, to: u8, frame: *const c_void, len: usize) -> c_int {
    // SAFETY: the header promises this many bytes.
    let frame = unsafe { core::slice::from_raw_parts(frame.cast::<u8>(), len) };
    push_frame(to.into(), 1, frame);
    0
}

unsafe extern "C" {
    fn dlopen(path: *const c_char, flags: c_int) -> *mut c_void;
    fn dlsym(library: *mut c_void, name: *const c_char) -> *mut c_void;
}

/// The C node: `tests/member.c` as a shared library. Each test loads a copy of its own, because the
/// library has static variables.
struct Member(*mut c_void);

impl Member {
    fn load(folder: &Path) -> Self {
        const RTLD_LAZY: c_int = 1;
        let path = folder.join("member.so");
        let mut compiler = super::header::compiler();
        compiler.args("-Wno-unused-parameter -shared -fPIC -Iinclude tests/member.c -o".split(' '));
        assert!(compiler.arg(&path).status().unwrap().success());

        let path = CString::new(path.into_os_string().into_encoded_bytes()).unwrap();
        // SAFETY: the path ends in a zero, and the library has no constructors.
        let library = unsafe { dlopen(path.as_ptr(), RTLD_LAZY) };
        assert!(!library.is_null());
        Self(library)
    }

    /// # Safety
    ///
    /// `F` is the type of a pointer to this function.
    unsafe fn function<F>(&self, name: &CStr) -> F {
        // SAFETY: the library is never closed, and the caller promises the type.
        unsafe { transmute_copy::<_, Option<F>>(&dlsym(self.0, name.as_ptr())) }.unwrap()
    }

    /// Calls one of the functions without arguments.
    fn call(&self, name: &CStr) -> c_int {
        // SAFETY: they all return an `int`.
        unsafe { self.function::<extern "C" fn() -> c_int>(name)() }
    }

    /// Starts the C node, and passes it the functions of this crate that it calls.
    fn start(&self) {
        type Start = extern "C" fn(&[*const (); 8], u64) -> c_int;
        let imports = [
            quorate_init as *const (),
            quorate_poll as _,
            quorate_receive as _,
            quorate_execute as _,
            quorate_cancel as _,
            quorate_status as _,
            quorate_deinit as _,
            send as _,
        ];
        // SAFETY: this is the function's type, and the array has the layout of its `imports`.
        let start = unsafe { self.function::<Start>(c"member_start") };
        assert_eq!(start(&imports, NOW.get() + 1), 0);
    }

    /// Polls the C node, and passes it a frame. The default frame stands for none.
    fn step(&self, (from, frame): Frame) {
        type Step = extern "C" fn(u64, u8, *const u8, usize) -> c_int;
        // SAFETY: this is the function's type.
        let step = unsafe { self.function::<Step>(c"member_step") };
        assert_eq!(step(NOW.get(), from, frame.as_ptr(), frame.len()), 0);
    }

    /// Has the C node execute a command of one byte, and returns the answer.
    async fn execute(&self) -> c_int {
        assert_eq!(self.call(c"member_execute"), 0);
        until(|| Some(self.call(c"member_answer")).filter(|answer| *answer != 0)).await
    }

    /// Waits until the C node's leader is one of `ids`.
    async fn wait_for_leader(&self, ids: &[c_int]) {
        until(|| ids.contains(&self.call(c"member_leader")).then_some(())).await;
    }
}

/// Runs the three nodes until the script ends. The script gets the C node and the others' handles.
fn with_group(script: impl AsyncFnOnce(&Member, [Handle<'_, State>; 2])) {
    type Split = Fragmented<Board, MTU_BYTES, { FRAME_BYTES + CHECKSUM_BYTES }, 3>;
    let folder = tempfile::tempdir().unwrap();
    let member = Member::load(folder.path());

    let mut resources = [const { Resources::new() }; 2];
    let mut id = 1;
    let [(second, mut second_runner), (third, mut third_runner)] =
        resources.each_mut().map(|resources| {
            id += 1;
            let settings = Settings::new(NodeId::new(id.into()), &SEEDS, &KEY, id.into());
            let start = u32::from(id) * FLASH_BYTES;
            let flash = BlockingFlash(Board(id), start..start + FLASH_BYTES);
            let link = Split::new(Board(id)).unwrap();
            runner::new(settings, flash, link, Board(id), resources)
        });

    let mut script = pin!(script(&member, [second, third]));
    let mut runs = [Box::pin(second_runner.run()), Box::pin(third_runner.run())];
    let context = &mut Context::from_waker(Waker::noop());
    member.start();
    while script.as_mut().poll(context).is_pending() {
        // Each step takes a millisecond, and a script may take two minutes.
        assert!(NOW.replace(NOW.get() + 1000) < 120_000_000, "no progress");
        for run in &mut runs {
            assert!(run.as_mut().poll(context).is_pending());
        }
        member.step(take_frame(1).unwrap_or_default());
    }
}

#[test]
fn c_node_follows_leads_and_rejoins_among_rust_nodes() {
    with_group(async |member, [second, third]| {
        let command = Command::new(b"Rust").unwrap();
        for sum in (0..200).step_by(5) {
            assert_eq!(second.execute(&command).await, Ok(sum as u32 + 4));
            assert_eq!(member.execute().await, sum + 5);
        }

        // A restart erases the C node's flash, so it needs a snapshot from a Rust node.
        member.start();
        member.wait_for_leader(&[2, 3]).await;
        assert_eq!(member.execute().await, 201);

        // With one other voter left, the transfer has to choose the C node.
        second.remove_member(SEEDS[2]).await.unwrap();
        member.wait_for_leader(&[1, 2]).await;
        second.transfer_leadership().await.unwrap();
        member.wait_for_leader(&[1]).await;
        assert_eq!(second.execute(&command).await, Ok(205));
        assert_eq!(third.peek(|state| state.0[0] >= 200), Some(true));
    });
}

#[test]
fn call_from_a_callback_is_refused() {
    with_group(async |member, _| {
        assert_eq!(member.execute().await, 1);
        let result = member.call(c"member_leader_in_a_callback");
        assert_eq!(result, Error::InCallback as c_int);
    });
}

#[test]
fn copy_of_a_node_is_refused() {
    with_group(async |member, _| {
        let result = member.call(c"member_leader_of_a_copy");
        assert_eq!(result, Error::NoNode as c_int);
    });
}

#[test]
fn cancelled_call_frees_its_slot_and_has_no_effect_before_there_is_a_leader() {
    with_group(async |member, _| {
        for _ in 0..3 {
            assert_eq!(member.call(c"member_execute"), 0);
            member.step(Frame::default());
            assert_eq!(member.call(c"member_cancel"), 0);
        }
        assert_eq!(member.execute().await, 1);
    });
}
