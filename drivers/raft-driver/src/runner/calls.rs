//! The data that the runner and its handles share: the state, the calls in flight, events and
//! wakers.
//!
//! A caller claims one of the [`Call`] slots, fills it in, and wakes the runner. The runner submits
//! the call to the node, writes the outcome to the slot, and wakes the callers.
//!
//! All of this data is zero-initialised, so a `static` that holds it takes no flash. Nothing is
//! borrowed across an `await`, except the bytes of a command while the node holds it.

use core::cell::{Cell, Ref, RefCell};
use core::task::Waker;

use flashlog::Wear;
use heapless::Deque;
use raft_core::{LogIndex, Status};

use super::keys::OldKey;
use super::membership::Request;
#[cfg(feature = "voters")]
use super::voters::Voters;
use super::{CallError, Event, StateMachine};

/// The most calls in flight at a time. Others wait for their turn.
pub(super) const CALLS: usize = 2;
/// The number of waker slots. If more tasks wait, they keep waking each other.
const WAITING_TASKS: usize = 8;
/// The capacity of the event queue.
const EVENTS: usize = 4;

/// An `Option` whose `None` is represented by zero for every `T`, so that a `static` with it needs
/// no initial value in flash.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(super) enum Maybe<T> {
    None,
    Some(T),
}

impl<T> Maybe<T> {
    pub(super) fn into_option(self) -> Option<T> {
        match self {
            Self::None => None,
            Self::Some(value) => Some(value),
        }
    }
}

/// Everything that the runner shares with its handles, except the call slots.
pub(super) struct Shared<S> {
    /// The replicated state, while the node runs.
    pub(super) state: RefCell<Maybe<S>>,
    /// The status of the Raft node, while it runs and knows its group.
    pub(super) status: Cell<Maybe<Status>>,
    /// Whether this node votes, in a committed configuration.
    pub(super) is_voter: Cell<bool>,
    #[cfg(feature = "voters")]
    pub(super) voters: Cell<Voters>,
    /// Whether this node knows that it was removed from the group.
    pub(super) is_removed: Cell<bool>,
    /// Whether this node has known no leader for a long time.
    pub(super) is_majority_lost: Cell<bool>,
    /// Whether this node leads, and a member cannot catch up under the current writes.
    pub(super) has_stranded_member: Cell<bool>,
    /// Whether the state is known to be up to date: a read or a command has succeeded since the
    /// start, and since the last call of `expire`.
    pub(super) is_current: Cell<bool>,
    /// Whether [`Event::NotCurrent`] is due. That event is not queued in `events`, so that later
    /// events cannot displace it.
    pub(super) has_expired: Cell<bool>,
    /// Whether a majority of the voters agrees on another state. The handles then hide
    /// `is_current`.
    pub(super) is_outvoted: Cell<bool>,
    /// Whether the application has turned the comparing of states off.
    pub(super) has_stopped_comparing: Cell<bool>,
    /// Whether all members run this version of the firmware, or a later one.
    pub(super) is_group_updated: Cell<bool>,
    /// During the trial of an update: the version to which the bootloader can revert.
    pub(super) trial: Cell<Maybe<u8>>,
    /// The progress of a key rotation.
    pub(super) old_key: Cell<OldKey>,
    /// The wear of the flash, as of the last write.
    pub(super) wear: Cell<Maybe<Wear>>,
    /// The size `SNAPSHOT` of the `Resources`, or zero until there is a runner.
    pub(super) snapshot_bytes_max: Cell<usize>,
    /// The index of the first command that could not be applied, or zero.
    pub(super) skipped: Cell<LogIndex>,
    /// Whether the last `run` has returned an error.
    pub(super) has_failed: Cell<bool>,
    /// Whether a handle has asked `run` to return.
    pub(super) must_stop: Cell<bool>,
    /// The ticket number of the latest call. Callers get free slots in the order of their tickets.
    pub(super) latest_ticket: Cell<u64>,
    /// The ticket number of the oldest call that waits for a slot, or zero.
    pub(super) first_ticket: Cell<u64>,
    /// Whether a call or the storage has work for the node.
    has_work: Cell<bool>,
    events: RefCell<Deque<Event, EVENTS>>,
    /// The wakers of the runner's task, and of the tasks that wait on a handle.
    runner: Cell<Option<Waker>>,
    callers: [Cell<Option<Waker>>; WAITING_TASKS],
}

impl<S: StateMachine> Shared<S> {
    pub(super) const fn new() -> Self {
        Self {
            state: RefCell::new(Maybe::None),
            status: Cell::new(Maybe::None),
            is_voter: Cell::new(false),
            #[cfg(feature = "voters")]
            voters: Cell::new(Voters::UNKNOWN),
            is_removed: Cell::new(false),
            is_majority_lost: Cell::new(false),
            has_stranded_member: Cell::new(false),
            is_current: Cell::new(false),
            has_expired: Cell::new(false),
            is_outvoted: Cell::new(false),
            has_stopped_comparing: Cell::new(false),
            is_group_updated: Cell::new(false),
            trial: Cell::new(Maybe::None),
            old_key: Cell::new(OldKey::Absent),
            wear: Cell::new(Maybe::None),
            snapshot_bytes_max: Cell::new(0),
            skipped: Cell::new(LogIndex::ZERO),
            has_failed: Cell::new(false),
            must_stop: Cell::new(false),
            latest_ticket: Cell::new(0),
            first_ticket: Cell::new(0),
            has_work: Cell::new(false),
            events: RefCell::new(Deque::new()),
            runner: Cell::new(None),
            callers: [const { Cell::new(None) }; WAITING_TASKS],
        }
    }

    /// The index of the first command that could not be applied, if there is one.
    pub(super) fn skipped(&self) -> Option<LogIndex> {
        Some(self.skipped.get()).filter(|index| *index != LogIndex::ZERO)
    }

    /// Sets a flag that callers may wait for, and wakes them if it has changed.
    #[inline(never)]
    pub(super) fn publish(&self, flag: &Cell<bool>, value: bool) {
        if flag.replace(value) != value {
            self.wake_callers();
        }
    }

    /// Clears `is_current`. The runner's next turn issues a read, whose success sets it again.
    #[inline(never)]
    pub(super) fn expire(&self) {
        if self.is_current.replace(false) {
            log(Event::NotCurrent);
            self.has_expired.set(true);
            self.wake_callers();
            self.wake_runner();
        }
    }

    /// Publishes the wear of the flash, and reports an event if the number of bad pages has grown.
    pub(super) fn note_wear(&self, wear: Option<Wear>) {
        let Some(wear) = wear else { return };
        let previous = self.wear.replace(Maybe::Some(wear)).into_option();
        if wear.bad_pages > previous.map_or(0, |previous| previous.bad_pages) {
            self.report(Event::FlashWorn(wear));
        }
    }

    /// Stores the waker of the runner's task, for the next `wake_runner`.
    pub(super) fn register_runner(&self, waker: &Waker) {
        let registered = self.runner.take().filter(|old| old.will_wake(waker));
        self.runner.set(registered.or_else(|| Some(waker.clone())));
    }

    #[inline(never)]
    pub(super) fn wake_runner(&self) {
        self.has_work.set(true);
        self.runner.take().into_iter().for_each(Waker::wake);
    }

    /// Returns whether `wake_runner` was called since the last time, and clears that flag.
    pub(super) fn take_work(&self) -> bool {
        self.has_work.replace(false)
    }

    /// Registers a task for the next `wake_callers`. The waker slots fill from the front, and are
    /// emptied together.
    #[inline(never)]
    pub(super) fn register_caller(&self, waker: &Waker) {
        for slot in &self.callers {
            // A cloned waker may fail `will_wake`, so the search must stop at the first empty slot.
            let Some(registered) = slot.take() else {
                return slot.set(Some(waker.clone()));
            };
            let is_registered = registered.will_wake(waker);
            slot.set(Some(registered));
            if is_registered {
                return;
            }
        }

        // All slots are taken. Waking their tasks frees them, and loses no wake-up.
        self.wake_callers();
        self.callers[0].set(Some(waker.clone()));
    }

    #[inline(never)]
    pub(super) fn wake_callers(&self) {
        let wakers = self.callers.iter().filter_map(Cell::take);
        wakers.for_each(Waker::wake);
    }

    /// Logs an event and queues it. If the queue is full, the oldest event is dropped, unless it
    /// reports this node's removal, which nothing else shows.
    #[inline(never)]
    pub(super) fn report(&self, event: Event) {
        log(event);
        if let Ok(mut events) = self.events.try_borrow_mut() {
            // A full queue loses its oldest event. If that is the removal, it overwrites the second
            // oldest.
            if events.is_full()
                && let Some(Event::Raft(raft_core::Event::Removed)) = events.pop_front()
                && let Some(next) = events.front_mut()
            {
                *next = Event::Raft(raft_core::Event::Removed);
            }
            let _ = events.push_back(event);
        }
        self.wake_callers();
    }

    pub(super) fn take_event(&self) -> Option<Event> {
        self.events.try_borrow_mut().ok()?.pop_front()
    }
}

#[allow(unused_variables, reason = "a build may have no logger")]
fn log(event: Event) {
    // A program for a host has no global logger for defmt.
    #[cfg(all(feature = "defmt", target_os = "none"))]
    defmt::info!("raft: {}", event);
    #[cfg(feature = "std")]
    node_io::log!(info, ?event);
}

/// The progress of the call in a slot.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Stage {
    Free,
    /// The call waits for the runner's next turn.
    Queued,
    /// The call had no effect, and is submitted again after a pause.
    Refused,
    /// The node is processing the call.
    Submitted,
    /// The node is processing the call, but no caller waits for it, as after a dropped future. The
    /// slot is freed when the outcome arrives.
    Abandoned,
    /// The call has its result. For a read, the caller may now look at the state.
    Done,
}

/// The operation that a call asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Kind {
    Command,
    #[cfg(feature = "reads")]
    Read,
    /// A removal or a leadership transfer. The runner handles it instead of the node, so it is
    /// never [`Stage::Submitted`].
    Membership(Request),
}

impl Kind {
    pub(super) fn is_read(self) -> bool {
        !matches!(self, Self::Command | Self::Membership(_))
    }
}

/// The slot of one call. `A` is the type of its answer, and `B` is the buffer for its command.
pub(super) struct Call<A, B: ?Sized = [u8]> {
    pub(super) stage: Cell<Stage>,
    pub(super) kind: Cell<Kind>,
    /// The answer or the error, once the call is done. A successful read or membership request has
    /// none.
    pub(super) result: Cell<Maybe<Result<A, CallError>>>,
    /// The length of the encoded command at the front of `command`.
    pub(super) command_bytes: Cell<usize>,
    pub(super) command: RefCell<B>,
}

impl<A, const FRAME: usize> Call<A, [u8; FRAME]> {
    pub(super) const fn new() -> Self {
        Self {
            stage: Cell::new(Stage::Free),
            kind: Cell::new(Kind::Command),
            result: Cell::new(Maybe::None),
            command_bytes: Cell::new(0),
            command: RefCell::new([0; FRAME]),
        }
    }
}

impl<A> Call<A> {
    /// Records the outcome that the node has reported for the call, or frees the slot if no caller
    /// waits any more.
    pub(super) fn settle(&self, stage: Stage, result: Maybe<Result<A, CallError>>) {
        if self.stage.get() == Stage::Abandoned {
            return self.stage.set(Stage::Free);
        }
        self.stage.set(stage);
        self.result.set(result);
    }

    /// Handles a stop of the node. A submitted command gets an unknown outcome. The node restarts
    /// from an older state, so even a finished read must be submitted again.
    pub(super) fn interrupt(&self) {
        // `settle` frees an abandoned slot, whatever stage it is given.
        match (self.stage.get(), self.kind.get().is_read()) {
            (Stage::Free | Stage::Queued, _) | (Stage::Done, false) => {}
            (Stage::Submitted, false) => {
                self.settle(Stage::Done, Maybe::Some(Err(CallError::Unknown)));
            }
            (Stage::Refused | Stage::Abandoned, _) | (Stage::Submitted | Stage::Done, true) => {
                self.settle(Stage::Queued, Maybe::None);
            }
        }
    }

    /// Marks the call as submitted, and returns the client that the node holds while the call is in
    /// flight.
    pub(super) fn submit(&self) -> Option<Client<'_, A>> {
        let command = self.command.try_borrow().ok()?;
        self.stage.set(Stage::Submitted);
        Some(Client {
            call: self,
            command,
        })
    }
}

/// A submitted call, as the node sees it: the encoded command, and the slot for its outcome.
pub(super) struct Client<'a, A> {
    pub(super) call: &'a Call<A>,
    command: Ref<'a, [u8]>,
}

impl<A> AsRef<[u8]> for Client<'_, A> {
    fn as_ref(&self) -> &[u8] {
        let command = self.command.get(..self.call.command_bytes.get());
        command.unwrap_or_default()
    }
}
