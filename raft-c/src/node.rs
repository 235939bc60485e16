//! A node in the C program's memory, with a small executor. It polls the future of the *runner*
//! (the async Raft node of `raft-driver`), and those of up to two *calls* from the program.
//!
//! The parts refer to each other as `'static`. That is sound because those references are stored
//! only inside the node, the node is used only at the address at which it was built, and all parts
//! end together. They own nothing outside it, unless `raft-driver` has its feature `std`.
//!
//! A callback may call the API while a future holds `&mut` references into the node. So every part
//! that changes is in a cell, there is never a `&mut Node`, and [`Phase`] keeps such a call away
//! from the futures.

use core::borrow::BorrowMut;
use core::cell::{Cell, UnsafeCell};
use core::convert::Infallible;
use core::future::poll_fn;
use core::mem::MaybeUninit;
use core::pin::{Pin, pin};
use core::sync::atomic::Ordering;
use core::task::{Context, Poll};

use links::Link;
use raft_driver::runner::{self, BlockingFlash, CallError, Handle, Settings, Storage};
use raft_driver::{Instant, NodeId};

use crate::error::Error;
use crate::host::{Callbacks, Host, HostLink, NEVER, Port, Reassembler};
use crate::sizes::{
    FRAME_BYTES, HAS_ROTATION, KEY_ROTATION, MEMBERS, NODE_BYTES, STATE_VERSION, WINDOW_BYTES,
};
use crate::state::SNAPSHOT_BYTES;
use crate::types::{Config, EVENT_MAJORITY_LOST, EVENT_RANGE_TOO_SMALL, Event};
use crate::{Command, Resources, State};

/// The most rounds in one poll. The runner yields at each message, so this bounds a poll's time.
const ROUNDS_MAX: usize = 64;
/// The number of calls that can be in flight, which is as many as the runner allows.
const CALLS: usize = 2;
/// Part of `Node::mark`. It is odd, so that an aligned node's mark differs from zeroed memory.
const MAGIC: usize = 0x5175_6f71;

const _: () = {
    assert!(align_of::<Node>() == 8);
    assert!(
        size_of::<Node>() <= NODE_BYTES,
        "a node needs more than QUORATE_NODE_BYTES; set that to a larger number"
    );
};

type Flash = BlockingFlash<Port>;
/// The key to retire, if this build rotates keys.
type OldKey = [[u8; 32]; KEY_ROTATION];
type Runner<D = Flash, L = HostLink> =
    runner::Runner<'static, State, D, L, Port, WINDOW_BYTES, SNAPSHOT_BYTES, FRAME_BYTES, MEMBERS>;

/// Guards against re-entrant calls from callbacks. Each API function passes `Node::at` the greatest
/// phase in which it may be called.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// No callback is running.
    Outside,
    /// The callback `done` is running, and no future is being polled.
    Notifying,
    /// Any other callback may be running, so no API function may use the node.
    Polling,
}

/// The lifecycle of the runner.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Unpolled,
    /// `quorate_forget` was called, and the runner has yet to delete the log and the votes.
    Forgetting,
    Running,
    /// The runner has failed. If the flash range is too small, the number is the length that it
    /// needs, until an event has reported that length. Otherwise it is 0.
    Stopped(Error, usize),
}

/// The operation of an asynchronous call, whose result goes to the callback `done`.
pub(crate) enum Request {
    Execute(Command),
    Read,
    Remove(NodeId),
    Transfer,
}

#[repr(C)]
pub(crate) struct Node {
    /// The node's address XOR [`MAGIC`], which a copy does not match. It comes first, so that
    /// nothing else is read from memory that holds no node.
    mark: usize,
    phase: Cell<Phase>,
    stage: Cell<Stage>,
    /// Whether an event has reported the current loss of the majority.
    is_loss_reported: Cell<bool>,
    /// The program's token for each call in flight. `calls[i]` holds a future exactly while
    /// `tokens[i]` is set.
    tokens: [Cell<Option<u32>>; CALLS],
    pub(crate) handle: Handle<'static, State>,
    pub(crate) host: Host,
    key: [u8; 32],
    old_key: OldKey,
    seeds: [NodeId; MEMBERS],
    calls: [Room<{ future_bytes(call) }>; CALLS],
    runner: RunnerMemory,
    serving: Room<{ future_bytes(serve) }>,
    reassembler: UnsafeCell<MaybeUninit<Reassembler>>,
    resources: UnsafeCell<MaybeUninit<Resources>>,
}

/// Memory for a value of an unnameable type, such as a future. Its function stands for the type.
#[repr(C, align(8))]
struct Room<const BYTES: usize>(UnsafeCell<MaybeUninit<[u8; BYTES]>>);

/// The size of the value that the given function returns.
const fn future_bytes<A, B, F>(_: fn(A, B) -> F) -> usize {
    size_of::<F>()
}

impl<const BYTES: usize> Room<BYTES> {
    /// A pointer to this memory, typed as the result of the given function.
    fn of<A, B, F>(&self, _: fn(A, B) -> F) -> *mut F {
        const { assert!(size_of::<F>() <= BYTES && align_of::<F>() <= 8) };
        self.0.get().cast()
    }
}

/// Polls a future in place. Not inlined, so that the stack frames of the calls do not lie below
/// those of the runner.
///
/// # Safety
///
/// The future is initialised and stays at its address, and nothing else uses it during this call.
#[inline(never)]
unsafe fn poll<F: Future>(future: *mut F, context: &mut Context<'_>) -> Poll<F::Output> {
    // SAFETY: the caller promises it.
    unsafe { Pin::new_unchecked(&mut *future) }.poll(context)
}

/// The parts of its node that the runner's future borrows.
type NodeRefs<R> = (&'static Cell<Stage>, &'static OldKey, &'static mut R);
/// A [`Room`] for the runner if this build rotates keys. Otherwise `()`: the future holds it.
type RunnerMemory = <KeyRotation<HAS_ROTATION> as Serve>::Memory;

/// Selects one of the two implementations of [`Serve`] at compile time, so the other is not linked.
struct KeyRotation<const IS_ON: bool>;

/// Creates the future that runs the runner. `Memory` is what the runner needs outside that future.
trait Serve {
    type Memory;
    fn serve(runner: Runner, refs: NodeRefs<Self::Memory>) -> impl Future<Output = Infallible>;
}

impl Serve for KeyRotation<false> {
    type Memory = ();

    fn serve(runner: Runner, (stage, ..): NodeRefs<()>) -> impl Future<Output = Infallible> {
        run(runner, stage)
    }
}

impl Serve for KeyRotation<true> {
    /// If the future held this larger runner, the compiler would build all of it on the stack.
    type Memory = Room<{ future_bytes(with_old_key) }>;

    fn serve(runner: Runner, refs: NodeRefs<Self::Memory>) -> impl Future<Output = Infallible> {
        let (stage, old_key, room) = refs;
        let place = room.of(with_old_key).cast();
        // SAFETY: the room fits the runner, and is borrowed for as long as the node lives.
        let place: &mut MaybeUninit<_> = unsafe { &mut *place };
        run(in_place(place, || with_old_key(runner, old_key)), stage)
    }
}

fn with_old_key(
    runner: Runner,
    old_key: &'static OldKey,
) -> Runner<impl Storage<Error = <Flash as Storage>::Error>, impl Link<DriverError = ()>> {
    // With rotation the array has a key.
    runner.with_old_key(old_key.first().unwrap_or(&[0; 32]))
}

fn serve(runner: Runner, refs: NodeRefs<RunnerMemory>) -> impl Future<Output = Infallible> {
    KeyRotation::<HAS_ROTATION>::serve(runner, refs)
}

fn mark_of(node: *mut Node) -> usize {
    node.addr() ^ MAGIC
}

/// Runs the runner, and restarts it after each `quorate_forget`. This future never finishes, so it
/// cannot be polled after its end, which would panic.
async fn run<D, L>(
    mut runner: impl BorrowMut<Runner<D, L>>,
    stage: &'static Cell<Stage>,
) -> Infallible
where
    D: Storage<Error = <Flash as Storage>::Error>,
    L: Link<DriverError = ()>,
{
    loop {
        let forgotten = match stage.replace(Stage::Running) {
            Stage::Forgetting => runner.borrow_mut().forget().await,
            Stage::Unpolled | Stage::Running | Stage::Stopped(..) => Ok(()),
        };
        let error = match forgotten {
            Ok(()) => runner.borrow_mut().run().await,
            Err(error) => runner::Error::Storage(error),
        };
        match error {
            // `Node::forget` has stopped the runner on purpose.
            _ if stage.get() == Stage::Forgetting => {}
            runner::Error::RangeTooSmall { bytes_min } => {
                stage.set(Stage::Stopped(Error::Range, bytes_min));
            }
            error => stage.set(Stage::Stopped(error.into(), 0)),
        }

        poll_fn(|_| {
            if stage.get() == Stage::Forgetting {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}

/// Runs one call. The result is the state machine's answer to a command, and otherwise 0.
async fn call(handle: &'static Handle<'static, State>, request: Request) -> Result<u32, CallError> {
    match &request {
        Request::Execute(command) => handle.execute(command).await,
        Request::Read => handle.read(|_| 0).await,
        Request::Remove(node) => handle.remove_member(*node).await.map(|()| 0),
        Request::Transfer => handle.transfer_leadership().await.map(|()| 0),
    }
}

impl Node {
    /// Builds a node field by field, because a whole one would not fit a task's stack.
    ///
    /// # Safety
    ///
    /// `node` is aligned, writable and not in use, the old key is null or readable, and the
    /// callbacks are as [`Callbacks::of`] requires.
    pub(crate) unsafe fn build(node: *mut Self, config: &Config) -> Result<(), Error> {
        // SAFETY: the caller promises it.
        let callbacks = unsafe { Callbacks::of(config) }.ok_or(Error::Argument)?;
        // SAFETY: the caller promises it, and bytes need no alignment.
        let old_key = unsafe { config.old_key.as_ref() };
        config.check(old_key)?;

        // SAFETY: the caller provides all of the memory, and each field is written before a
        // reference to it is made, unless it is `MaybeUninit`. The runner gets the only references
        // to the insides of `runner`, `reassembler` and `resources`. The module's documentation
        // says why they may be `'static`.
        unsafe {
            (&raw mut (*node).phase).write(Cell::new(Phase::Outside));
            (&raw mut (*node).stage).write(Cell::new(Stage::Unpolled));
            (&raw mut (*node).is_loss_reported).write(Cell::new(false));
            (&raw mut (*node).tokens).write([const { Cell::new(None) }; CALLS]);
            (&raw mut (*node).host).write(Host::new(callbacks, config.flash_end));
            (&raw mut (*node).key).write(config.key);
            // If both keys are equal, the runner has nothing to retire.
            (&raw mut (*node).old_key).write([*old_key.unwrap_or(&config.key); KEY_ROTATION]);
            (&raw mut (*node).seeds).write(config.seeds.map(|id| NodeId::new(id.into())));
            let port = Port(&(*node).host);
            let link = HostLink {
                host: &(*node).host,
                reassembler: in_place(
                    &mut *(*node).reassembler.get(),
                    || const { Reassembler::new() },
                ),
                number: 0,
            };

            let id = NodeId::new(config.id.into());
            let seeds = &(*node).seeds;
            let seeds = seeds.get(..config.seed_count.into()).unwrap_or_default();
            let mut settings = Settings::new(id, seeds, &(*node).key, config.entropy);
            if config.is_on_trial != 0 {
                settings = settings.on_trial(config.previous_version);
            }
            let (handle, runner) = runner::new(
                config.timers.apply(settings),
                BlockingFlash(port, config.flash_start..config.flash_end),
                link,
                port,
                in_place(&mut *(*node).resources.get(), || const { Resources::new() }),
            );
            (&raw mut (*node).handle).write(handle);
            let serving = (*node).serving.of(serve);
            let borrowed = (&(*node).stage, &(*node).old_key, &mut (*node).runner);
            serving.write(serve(runner, borrowed));
            (&raw mut (*node).mark).write(mark_of(node));
        }
        Ok(())
    }

    /// Ends a node, and zeroes its memory.
    ///
    /// # Safety
    ///
    /// [`at`](Self::at) has found it in [`Phase::Outside`], and that reference is not used again.
    pub(crate) unsafe fn destroy(node: *mut Self) {
        // SAFETY: `build` has written the future, and no poll is in progress. Dropping it calls no
        // callback, and the zeros then clear the mark, so it is not used again.
        unsafe {
            // The future owns heap buffers only with `std`, so firmware is spared this code.
            if cfg!(not(target_os = "none")) {
                (*node).serving.of(serve).drop_in_place();
            }
            node.write_bytes(0, 1);
        }
    }

    /// The node at this address, if there is one and its phase is at most `phase_max`.
    ///
    /// # Safety
    ///
    /// `node` is null, misaligned, or points to initialised memory that no other thread uses and
    /// that only this library has changed since a node was built there. The result is dropped
    /// before the API function returns.
    #[inline(never)]
    pub(crate) unsafe fn at(node: *mut Self, phase_max: Phase) -> Result<&'static Self, Error> {
        if node.is_null() || !node.is_aligned() {
            return Err(Error::Argument);
        }
        // SAFETY: the caller promises that the first word can be read.
        if unsafe { node.cast::<usize>().read() } != mark_of(node) {
            return Err(Error::NoNode);
        }
        // SAFETY: `build` writes the mark last, so there is a whole node that has not moved.
        let node = unsafe { &*node };
        if node.phase.get() <= phase_max {
            Ok(node)
        } else {
            Err(Error::InCallback)
        }
    }

    pub(crate) fn check_running(&self) -> Result<&Self, Error> {
        match self.stage.get() {
            Stage::Stopped(error, _) => Err(error),
            Stage::Unpolled | Stage::Forgetting | Stage::Running => Ok(self),
        }
    }

    /// Polls until nothing is woken, and returns when to poll again. Like `start` and `cancel`, it
    /// is only for a node that [`at`](Self::at) has found in [`Phase::Outside`].
    pub(crate) fn poll(&'static self, now: Instant) -> Result<Instant, Error> {
        let host = &self.host;
        if now < host.now.get() {
            return Err(Error::Time);
        }
        host.now.set(now);

        let waker = host.waker();
        let context = &mut Context::from_waker(&waker);
        let is_idle = (0..ROUNDS_MAX).any(|_| {
            host.is_woken.store(false, Ordering::Relaxed);
            host.deadline.set(NEVER);
            self.round(context);
            !host.is_woken.load(Ordering::Relaxed)
        });
        // A runner that pauses after a flash failure reads no frame. Drop it, to free the inbox.
        host.arrived.set(None);
        self.phase.set(Phase::Outside);
        Ok(if is_idle { host.deadline.get() } else { now })
    }

    /// Polls the runner and each call once, and reports the calls that have finished.
    ///
    /// The runner is not polled between the end of a read and its `done`, so it cannot restart from
    /// an older state before `done` has copied the state with `quorate_peek`.
    fn round(&self, context: &mut Context<'_>) {
        self.phase.set(Phase::Polling);
        // SAFETY: `build` has written this future, and the phase keeps callbacks from reaching it.
        let Poll::Pending = unsafe { poll(self.serving.of(serve), context) };
        for (slot, room) in self.tokens.iter().zip(&self.calls) {
            let Some(token) = slot.get() else { continue };
            // SAFETY: the call has a token, so `start` has written the future. Polling it calls no
            // callback.
            if let Poll::Ready(result) = unsafe { poll(room.of(call), context) } {
                // A finished future holds nothing to drop.
                slot.set(None);
                self.phase.set(Phase::Notifying);
                self.host.done(token, result.map_err(Error::from));
            }
        }
    }

    /// Builds a command. While an update is on trial, it refuses one that the previous firmware
    /// does not know, because the bootloader may revert to that firmware.
    pub(crate) fn command(&self, bytes: &[u8]) -> Result<Command, Error> {
        // Version 0, the default, means that the program has no versions, so there is no check.
        if const { STATE_VERSION == 0 } {
            return Command::new(bytes).ok_or(Error::TooLarge);
        }
        self.check_running()?;
        // `Command::new` calls the program to get the version, which must not re-enter the API.
        self.phase.set(Phase::Polling);
        let command = Command::new(bytes);
        self.phase.set(Phase::Outside);
        let command = command.ok_or(Error::TooLarge)?;
        match self.handle.trial() {
            Some(old) if old < command.version => Err(Error::OnTrial),
            _ => Ok(command),
        }
    }

    /// Starts a call. The next poll runs it, and `done` gets its result with `token`.
    #[inline(never)]
    pub(crate) fn start(&'static self, token: u32, request: Request) -> Result<(), Error> {
        self.check_running()?;
        if self.find(Some(token)).is_some() {
            return Err(Error::Token);
        }
        // No call starts during a `forget`: if that failed, the runner would not end the call.
        let free = self.find(None);
        let free = free.filter(|_| self.stage.get() != Stage::Forgetting);
        let (slot, room) = free.ok_or(Error::Busy)?;
        // SAFETY: the room has no token, so nothing uses it.
        unsafe { room.of(call).write(call(&self.handle, request)) };
        slot.set(Some(token));
        Ok(())
    }

    pub(crate) fn cancel(&self, token: u32) -> Result<(), Error> {
        let (slot, room) = self.find(Some(token)).ok_or(Error::Token)?;
        slot.set(None);
        // SAFETY: the room had a token, so it holds a future, and no poll is in progress.
        unsafe { room.of(call).drop_in_place() };
        Ok(())
    }

    /// The token cell and the memory of the call with this token. `None` finds a free one.
    fn find(
        &self,
        token: Option<u32>,
    ) -> Option<(&Cell<Option<u32>>, &Room<{ future_bytes(call) }>)> {
        let mut calls = self.tokens.iter().zip(&self.calls);
        calls.find(|(slot, _)| slot.get() == token)
    }

    /// The runner's oldest event, or else one that is derived from the node's state.
    pub(crate) fn next_any_event(&'static self) -> Option<Event> {
        let waker = self.host.waker();
        let context = &mut Context::from_waker(&waker);
        while let Poll::Ready(event) = pin!(self.handle.next_any_event()).poll(context) {
            if let Some(event) = Event::of(event) {
                return Some(event);
            }
        }
        if let Stage::Stopped(error, bytes_min @ 1..) = self.stage.get() {
            self.stage.set(Stage::Stopped(error, 0));
            let bytes_min = bytes_min.try_into().unwrap_or(u32::MAX);
            return Some(Event::new(EVENT_RANGE_TOO_SMALL, None, bytes_min));
        }
        let is_lost = self.handle.is_majority_lost();
        let is_newly_lost = !self.is_loss_reported.replace(is_lost) && is_lost;
        is_newly_lost.then(|| Event::new(EVENT_MAJORITY_LOST, None, 0))
    }

    /// Stops the runner, so that the next poll deletes its log and votes, and rejoins the group.
    pub(crate) fn forget(&self) -> Result<(), Error> {
        use Error::{Damaged, Foreign, Pages, Range};
        match self.stage.get() {
            Stage::Running if !self.handle.is_removed() && !self.handle.is_outvoted() => {
                return Err(Error::Running);
            }
            // Forgetting needs a journal that opens.
            Stage::Stopped(error @ (Damaged | Foreign | Pages | Range), _) => return Err(error),
            Stage::Unpolled | Stage::Forgetting | Stage::Running | Stage::Stopped(..) => {}
        }
        if self.tokens.iter().any(|slot| slot.get().is_some()) {
            return Err(Error::Busy);
        }
        self.stage.set(Stage::Forgetting);
        self.handle.stop();
        Ok(())
    }
}

/// Initialises `room` with the result of `make`. In a function of its own, the compiler copies a
/// constant straight to its place, and not through the stack.
#[inline(never)]
fn in_place<T>(room: &mut MaybeUninit<T>, make: impl FnOnce() -> T) -> &mut T {
    room.write(make())
}
