//! What the runner adds to the node's comparison of states (`node/comparison.rs`): the checksums of
//! a typed state, and the silence of an outvoted board.
//!
//! An outvoted node goes on with its own reads, so that it knows whether it has caught up when the
//! verdict ends. Only the handles hide the result.

use raft_core::LogIndex;

use super::calls::{Maybe, Shared};
use super::state::{StateRef, measure};
use super::{Handle, StateMachine};
use crate::node::comparison::{Digest, Digests};

impl<S: StateMachine> Handle<'_, S> {
    /// Whether a majority of the voters has this node's [`VERSION`](StateMachine::VERSION), and
    /// agrees on another state. [`wait_for`](Self::wait_for) looks again when it changes.
    ///
    /// Such a node is not current, its reads fail, and its commands take effect but end in
    /// [`CallError::Unknown`](super::CallError::Unknown). It still votes and stores, and transfers
    /// any leadership. Remove the cause, and erase its storage.
    ///
    /// Members compare their states after a start and after changes, at most once in 20 election
    /// timeouts, and never while the group is quiescent. The verdict is not stored, and ends when a
    /// majority agrees with this node.
    #[must_use]
    pub fn is_outvoted(&self) -> bool {
        self.shared.is_outvoted.get()
    }

    /// Turns the comparing of states off, also for later calls of `run`. The node is then
    /// [outvoted](Self::is_outvoted) no more. Call it on all members: while this node leads, no
    /// member compares.
    pub fn stop_comparing(&self) {
        self.shared.has_stopped_comparing.set(true);
        self.shared.wake_runner();
    }
}

/// Publishes the node's verdict on its state.
pub(super) fn publish<S: StateMachine>(shared: &Shared<S>, is_outvoted: bool) {
    if is_outvoted && !shared.is_outvoted.get() {
        shared.expire();
    }
    shared.publish(&shared.is_outvoted, is_outvoted);
}

/// The digests of the state, or `None` if it cannot be compared. Not inlined, so that the
/// downgraded state takes stack only during this call.
#[inline(never)]
pub(super) fn digests<S: StateMachine>(state: &StateRef<'_, S>, _: LogIndex) -> Option<Digests> {
    let shared = state.0.filter(|shared| shared.skipped().is_none())?;
    let state = shared.state.try_borrow().ok()?;
    let Maybe::Some(state) = &*state else {
        return None;
    };
    let current = Digest::new(S::VERSION, measure(state)?.checksum());
    #[cfg(feature = "std")]
    if !has_stable_bytes(state) {
        return None;
    }

    let mut oldest = current;
    if S::VERSION > 0
        && !shared.is_group_updated.get()
        && let Some((version, previous)) = state.downgrade()
        && let Some(measured) = measure(&previous)
    {
        oldest = Digest::new(version, measured.checksum());
    }
    Some(Digests { current, oldest })
}

/// Whether copies of the state have its bytes. Those of a `HashMap` have a random order, so two
/// members could agree by chance, and outvote a healthy third.
#[cfg(feature = "std")]
fn has_stable_bytes<S: StateMachine>(state: &S) -> bool {
    /// A map with two entries keeps its order in about every second copy.
    const COPIES: usize = 32;
    postcard::to_vec(state).is_ok_and(|bytes| {
        let copy = || postcard::to_vec(&S::decode::<S>(&bytes)?).ok();
        (0..COPIES).all(|_| copy().is_some_and(|copy| copy == bytes))
    })
}
