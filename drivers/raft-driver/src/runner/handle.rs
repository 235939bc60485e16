//! The application's interface to a running node.
//!
//! A [`Handle`] and the runner share their data through cells (`calls.rs`). A call takes a
//! [`Ticket`] to queue for one of the call slots, holds the slot through a [`Claim`], fills it in,
//! and waits until the runner has written the result. A *board* is a microcontroller that runs one
//! node.

use core::future::poll_fn;
use core::task::Poll;

use flashlog::Wear;
use quorum::NodeId;
use raft_core::Status;

use super::calls::{CALLS, Call, Kind, Maybe, Shared, Stage};
use super::membership::{Goal, Request};
use super::state::{EncodeError, encode};
use super::{CallError, Event, StateMachine, opaque};

/// Executes commands and reads the state, at any member. It is `Copy`, and stays on the runner's
/// executor.
///
/// Two calls are in flight at a time, and others wait in turn. Calls also wait while the runner has
/// not started or no leader is known, so add a timeout where that matters. Every future can be
/// dropped at any point. Up to eight tasks can wait on a node; more keep the CPU awake.
pub struct Handle<'a, S: StateMachine> {
    pub(super) shared: &'a Shared<S>,
    pub(super) calls: [&'a Call<S::Answer>; CALLS],
}

opaque!([S: StateMachine] Handle<'_, S>, "Handle");

impl<S: StateMachine> Clone for Handle<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S: StateMachine> Copy for Handle<'_, S> {}

/// A caller's hold on a call slot. Dropping it releases the slot, when the caller has finished or
/// was cancelled.
struct Claim<'a, S: StateMachine> {
    shared: &'a Shared<S>,
    call: &'a Call<S::Answer>,
}

impl<S: StateMachine> Drop for Claim<'_, S> {
    fn drop(&mut self) {
        // The node still holds a submitted call, so its slot cannot be reused until the outcome
        // arrives.
        self.call.stage.set(match self.call.stage.get() {
            Stage::Submitted | Stage::Abandoned => Stage::Abandoned,
            Stage::Free | Stage::Queued | Stage::Refused | Stage::Done => Stage::Free,
        });
        self.shared.wake_callers();
    }
}

/// A caller's position in the queue for a slot. Lower numbers go first.
struct Ticket<'a, S: StateMachine> {
    shared: &'a Shared<S>,
    number: u64,
}

impl<S: StateMachine> Drop for Ticket<'_, S> {
    fn drop(&mut self) {
        // The queue is not stored. The other callers wake up, and the oldest becomes the first.
        if self.shared.first_ticket.get() == self.number {
            self.shared.first_ticket.set(0);
            self.shared.wake_callers();
        }
    }
}

impl<'a, S: StateMachine> Handle<'a, S> {
    /// Replicates a command, and returns the answer once this node has applied it.
    ///
    /// The runner retries only after attempts that certainly had no effect, so the command takes
    /// effect at most once. If the future is dropped, the command may take effect or not.
    ///
    /// # Errors
    ///
    /// [`CallError`]. Only after [`CallError::Unknown`] can the command have taken effect. A node
    /// that [is outvoted](Self::is_outvoted) returns that error in place of its answer.
    pub async fn execute(&self, command: &S::Command) -> Result<S::Answer, CallError> {
        let claim = self.claim_in_turn().await;
        let call = claim.call;
        call.kind.set(Kind::Command);
        call.command_bytes.set(write_command::<S>(call, command)?);
        self.outcome(call).await?;
        let result = call.result.replace(Maybe::None).into_option();
        result.unwrap_or(Err(CallError::Unknown))
    }

    /// Reads linearizably: the state has every command that was acknowledged anywhere before this
    /// call. Feature `reads`.
    ///
    /// # Errors
    ///
    /// [`CallError::Stopped`], [`CallError::Outvoted`].
    #[cfg(feature = "reads")]
    pub async fn read<R>(&self, look: impl FnOnce(&S) -> R) -> Result<R, CallError> {
        let claim = self.claim_in_turn().await;
        claim.call.kind.set(Kind::Read);
        self.outcome(claim.call).await?;
        if self.is_outvoted() {
            return Err(CallError::Outvoted);
        }
        self.peek(look).ok_or(CallError::Stopped)
    }

    /// Removes a member, such as a dead board, and returns once that is committed. A removed board
    /// stays out until its storage is erased. A replacement with the same id needs no removal.
    ///
    /// # Errors
    ///
    /// [`CallError::NotAMember`], [`CallError::NoOtherVoter`], [`CallError::Stopped`].
    /// [`CallError::Unknown`] after 16 election timeouts: there is no leader, or the leader refuses
    /// because no majority of the remaining voters answers. It is safe to call again.
    pub async fn remove_member(&self, node: NodeId) -> Result<(), CallError> {
        self.request(Goal::Remove(node, None)).await
    }

    /// If this node leads, transfers leadership to the voter that has answered most recently, and
    /// returns once another node leads. Call it before an update or a shutdown, to spare the group
    /// an election timeout. At a follower it returns at once.
    ///
    /// # Errors
    ///
    /// [`CallError::NoOtherVoter`], [`CallError::Stopped`]. [`CallError::Unknown`] if no other node
    /// has taken over after 16 election timeouts.
    pub async fn transfer_leadership(&self) -> Result<(), CallError> {
        self.request(Goal::Transfer).await
    }

    /// Has the runner pursue a removal or a transfer, and waits for the result.
    async fn request(&self, goal: Goal) -> Result<(), CallError> {
        let claim = self.claim_in_turn().await;
        let call = claim.call;
        // The runner changes the request in the slot as it works on it.
        let untried = Kind::Membership(Request::new(goal));
        call.kind.set(untried);

        match self.outcome(call).await {
            Ok(()) => match call.result.replace(Maybe::None) {
                Maybe::Some(Err(error)) => Err(error),
                Maybe::Some(Ok(_)) | Maybe::None => Ok(()),
            },
            // The node has stopped. Only a request that the runner has not touched is known to have
            // had no effect.
            Err(error) if call.kind.get() == untried => Err(error),
            Err(_) => Err(CallError::Unknown),
        }
    }

    /// Calls `look` with this node's copy of the state, which may be stale. For a moment after a
    /// restart, it is the state of the last snapshot. Returns `None` while the node is not running.
    pub fn peek<R>(&self, look: impl FnOnce(&S) -> R) -> Option<R> {
        match &*self.shared.state.try_borrow().ok()? {
            Maybe::Some(state) => Some(look(state)),
            Maybe::None => None,
        }
    }

    /// [Peeks](Self::peek) now and after changes of the state, until `look` returns a value. It may
    /// miss a state that the next command replaces at once. After a restart it sees old states
    /// again, so drive outputs from `wait_for_current`.
    pub async fn wait_for<R>(&self, mut look: impl FnMut(&S) -> Option<R>) -> R {
        self.until(|| self.peek(&mut look).flatten()).await
    }

    /// Like [`wait_for`](Self::wait_for), but it looks only while the state
    /// [is current](Self::is_current). Feature `reads`.
    #[cfg(feature = "reads")]
    pub async fn wait_for_current<R>(&self, mut look: impl FnMut(&S) -> Option<R>) -> R {
        self.until(|| self.is_current().then(|| self.peek(&mut look)?)?)
            .await
    }

    /// Whether this node has caught up with a leader, and keeps up with it. It is false after a
    /// start and during an election. It becomes false within four election timeouts once the node
    /// does not hear its leader, is not heard, or falls behind; the leader repeats a lost notice
    /// after two more. On a leader that is cut off, it becomes false when that leader steps down.
    /// It is also false while the node [is outvoted](Self::is_outvoted).
    /// [`wait_for`](Self::wait_for) looks again when it changes.
    ///
    /// A quiescent node sends and expects nothing, so for such a node `true` means that it was
    /// current when it became quiescent. [`read`](Self::read) finds out whether it still is.
    /// Feature `reads`.
    #[cfg(feature = "reads")]
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.shared.is_current.get() && !self.is_outvoted()
    }

    /// The role, term, leader and commit index, while the node runs and knows its group.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        self.shared.status.get().into_option()
    }

    /// Whether this node votes, and knows that the latest change of members is committed. A new or
    /// erased board has the state before it can vote, so wait for this before you take another
    /// board out. [`wait_for`](Self::wait_for) looks again when it changes.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.shared.is_voter.get()
    }

    /// Whether this node knows that it was removed. To rejoin, [`stop`](Self::stop) it, call
    /// [`forget`](super::Runner::forget), and run it again.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.shared.is_removed.get()
    }

    /// Whether this member has known no leader for 20 election timeouts. Then a majority is off,
    /// erased or out of its reach. [`wait_for`](Self::wait_for) looks again when it changes.
    #[must_use]
    pub fn is_majority_lost(&self) -> bool {
        self.shared.is_majority_lost.get()
    }

    /// Whether this node leads, and commands fill `WINDOW` faster than a member receives the
    /// snapshot. That member stays behind until the commands slow down, or `WINDOW` is larger.
    /// [`wait_for`](Self::wait_for) looks again when it changes.
    #[must_use]
    pub fn has_stranded_member(&self) -> bool {
        self.shared.has_stranded_member.get()
    }

    /// Makes the current `run` return [`Error::Stopped`](super::Error::Stopped). Unlike dropping
    /// its future, that lets a flash operation finish.
    pub fn stop(&self) {
        self.shared.must_stop.set(true);
        self.shared.wake_runner();
    }

    /// The erases and the bad pages of the flash, as of the node's last write.
    /// [`Wear::erases_left`] gives the remaining endurance. Returns `None` before the first write,
    /// and if the storage is not a flash.
    #[must_use]
    pub fn wear(&self) -> Option<Wear> {
        self.shared.wear.get().into_option()
    }

    /// Waits for the next event. The latest four are kept, but this node's removal stays among them
    /// until it is taken. [`Event::NotCurrent`] is kept separately. Each event goes to one caller.
    /// Events are also logged: through `defmt` on a board, and through `tracing` with `std`.
    pub async fn next_any_event(&self) -> Event {
        let expiry = || self.shared.has_expired.take().then_some(Event::NotCurrent);
        self.until(|| self.shared.take_event().or_else(expiry))
            .await
    }

    /// Calls `check` now and whenever the callers are woken, until it returns a value.
    fn until<R>(&self, mut check: impl FnMut() -> Option<R>) -> impl Future<Output = R> {
        poll_fn(move |context| match check() {
            Some(value) => Poll::Ready(value),
            None => {
                self.shared.register_caller(context.waker());
                Poll::Pending
            }
        })
    }

    /// Waits for a free call slot. The oldest caller goes first. Otherwise a task that calls in a
    /// loop would keep its slot.
    fn claim_in_turn(&self) -> impl Future<Output = Claim<'a, S>> {
        let shared = self.shared;
        let number = shared.latest_ticket.get().wrapping_add(1);
        shared.latest_ticket.set(number);
        let ticket = Ticket { shared, number };
        self.until(move || self.claim(&ticket))
    }

    /// Takes a free slot, unless an older caller waits. The slot is queued before it is filled in,
    /// which is safe because the runner sees it only at the caller's next `await`.
    #[inline(never)]
    fn claim(&self, ticket: &Ticket<'a, S>) -> Option<Claim<'a, S>> {
        // `first_ticket` is zero if no caller waits, and lower than this ticket if an older one
        // does.
        if (1..ticket.number).contains(&self.shared.first_ticket.get()) {
            return None;
        }
        self.shared.first_ticket.set(ticket.number);

        let mut calls = self.calls.into_iter();
        let call = calls.find(|call| call.stage.get() == Stage::Free)?;
        call.stage.set(Stage::Queued);
        let shared = self.shared;
        shared.wake_runner();
        Some(Claim { shared, call })
    }

    /// Waits until the call is done, or the runner has failed. Before it fails, the future yields
    /// at least once, so that a loop of calls to a stopped node starves no other task.
    fn outcome(&self, call: &Call<S::Answer>) -> impl Future<Output = Result<(), CallError>> {
        let shared = self.shared;
        let mut has_yielded = false;
        poll_fn(move |context| {
            if call.stage.get() == Stage::Done {
                return Poll::Ready(Ok(()));
            }
            if !shared.has_failed.get() {
                shared.register_caller(context.waker());
            } else if core::mem::replace(&mut has_yielded, true) {
                return Poll::Ready(Err(CallError::Stopped));
            } else {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        })
    }
}

/// Encodes a command into the call's slot, and returns its length. Also checks that it decodes,
/// because an unreadable committed command would stop every member.
fn write_command<S: StateMachine>(
    call: &Call<S::Answer>,
    command: &S::Command,
) -> Result<usize, CallError> {
    let buffer = call.command.try_borrow_mut();
    let mut buffer = buffer.map_err(|_| CallError::Stopped)?;
    let len = encode(command, &mut buffer).map_err(|error| match error {
        EncodeError::PushError(_) => CallError::TooLarge,
        _ => CallError::Unencodable,
    })?;
    let decoded = buffer.get(..len).and_then(S::decode::<S::Command>);
    decoded.map(|_| len).ok_or(CallError::Unencodable)
}
