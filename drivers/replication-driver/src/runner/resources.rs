//! The memory that a runner shares with its handles, and how they wake each other.
//!
//! The runner and the handles are tasks of one executor, so cells replace locks. No borrow of a
//! cell lasts across an `await` or a call of the application's code.

use core::cell::{Cell, RefCell};
use core::future::poll_fn;
use core::task::{Context, Poll, Waker};

use flashlog::Wear;

use crate::{Replica, Value, WriteError};

/// The number of tasks that can wait without waking each other.
const WAITERS_MAX: usize = 8;

/// The mailbox through which a handle passes a write to the runner, and gets its result. A write
/// goes from `Free` through `Requested`, `Writing` and `Done` back to `Free`.
pub(super) enum Slot<const VALUE: usize> {
    Free,
    /// A handle has put a key and a value here, and the runner has not taken them yet. A value of
    /// `None` is a removal.
    Requested(u8, Option<Value<VALUE>>),
    /// The write is the replica's pending record: it is being stored on flash.
    Writing,
    /// The write has ended, and its caller has not fetched the result yet.
    Done(Result<(), WriteError>),
    /// The write is the replica's pending record, and its caller has dropped the future.
    Abandoned,
}

/// The memory for `KEYS` settings of up to `VALUE` bytes, and for `PEERS` other devices.
///
/// Keep it in a `static_cell::ConstStaticCell`, or in the task that owns the runner.
pub struct Resources<const KEYS: usize, const VALUE: usize, const PEERS: usize> {
    pub(super) replica: RefCell<Replica<KEYS, VALUE, PEERS>>,
    pub(super) slot: RefCell<Slot<VALUE>>,
    /// Whether the runner has returned an error or was dropped.
    pub(super) is_stopped: Cell<bool>,
    /// The wear of the flash after the runner's last write, or `None` before the first.
    pub(super) wear: Cell<Option<Wear>>,
    /// The runner's waker, for when a write is requested.
    runner_waker: Cell<Option<Waker>>,
    /// The wakers of the tasks that wait on a handle.
    waiters: [Cell<Option<Waker>>; WAITERS_MAX],
}

opaque!(
    [const KEYS: usize, const VALUE: usize, const PEERS: usize] Resources<KEYS, VALUE, PEERS>,
    "Resources"
);

impl<const KEYS: usize, const VALUE: usize, const PEERS: usize> Resources<KEYS, VALUE, PEERS> {
    /// Creates the memory, which [`Runner::open`](crate::Runner::open) initialises. `KEYS` is at
    /// most 256, and `VALUE` at most [`VALUE_BYTES_MAX`](crate::VALUE_BYTES_MAX).
    #[must_use]
    pub const fn new() -> Self {
        Self {
            replica: RefCell::new(Replica::unconfigured()),
            slot: RefCell::new(Slot::Free),
            is_stopped: Cell::new(false),
            wear: Cell::new(None),
            runner_waker: Cell::new(None),
            waiters: [const { Cell::new(None) }; WAITERS_MAX],
        }
    }

    /// Returns `Ready` if a handle has requested a write. Otherwise it registers the runner's
    /// waker.
    pub(super) fn poll_write(&self, context: &Context<'_>) -> Poll<()> {
        if matches!(*self.slot.borrow(), Slot::Requested(..)) {
            return Poll::Ready(());
        }
        self.runner_waker.set(Some(context.waker().clone()));
        Poll::Pending
    }

    /// Passes a requested write to the replica. The replica must have no pending record.
    pub(super) fn start_write(&self) {
        let started = match &*self.slot.borrow() {
            Slot::Requested(key, value) => self.replica.borrow_mut().write(*key, value.as_deref()),
            Slot::Free | Slot::Writing | Slot::Done(_) | Slot::Abandoned => return,
        };
        if started.is_ok() {
            self.slot.replace(Slot::Writing);
        } else {
            self.slot.replace(Slot::Done(started));
            self.wake_handles();
        }
    }

    /// Reports that the pending record is stored, whether it was a local write or a peer's.
    pub(super) fn finish_write(&self) {
        let next = match self.slot.replace(Slot::Free) {
            Slot::Writing => Slot::Done(Ok(())),
            Slot::Abandoned => Slot::Free,
            // The record was a peer's. A write that is only requested has not been stored.
            other @ (Slot::Free | Slot::Requested(..) | Slot::Done(_)) => other,
        };
        self.slot.replace(next);
        self.wake_handles();
    }

    /// Tells the handles that the runner has stopped, so that their writes fail instead of waiting.
    pub(super) fn stop(&self) {
        self.is_stopped.set(true);
        self.wake_handles();
    }

    pub(super) fn wake_runner(&self) {
        self.runner_waker.take().into_iter().for_each(Waker::wake);
    }

    pub(super) fn wake_handles(&self) {
        let wakers = self.waiters.iter().filter_map(Cell::take);
        wakers.for_each(Waker::wake);
    }

    /// Waits until `ready` returns `Some`. It is checked again after each `wake_handles`.
    pub(super) fn until<T>(&self, mut ready: impl FnMut() -> Option<T>) -> impl Future<Output = T> {
        poll_fn(move |context| {
            let output = ready();
            if output.is_none() {
                self.register(context.waker());
            }
            output.map_or(Poll::Pending, Poll::Ready)
        })
    }

    /// Stores a waker in the first cell that is empty or already wakes the same task.
    fn register(&self, waker: &Waker) {
        for cell in &self.waiters {
            match cell.take() {
                Some(other) if !other.will_wake(waker) => cell.set(Some(other)),
                _ => return cell.set(Some(waker.clone())),
            }
        }

        // All cells are taken. Waking their tasks frees them, and those that still wait register
        // again.
        self.wake_handles();
        let [first, ..] = &self.waiters;
        first.set(Some(waker.clone()));
    }
}

impl<const KEYS: usize, const VALUE: usize, const PEERS: usize> Default
    for Resources<KEYS, VALUE, PEERS>
{
    fn default() -> Self {
        Self::new()
    }
}

/// Lets the other tasks run once.
pub(super) fn yield_now() -> impl Future<Output = ()> {
    let mut has_yielded = false;
    poll_fn(move |context| {
        if core::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
}
