//! What other threads send to the node's thread, and the bounds on what may wait there.

use std::boxed::Box;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time;
use std::vec::Vec;

use clocks::Instant;

use crate::{Machine, Outcome, State, Why};

/// The memory for commands that have no outcome yet.
pub(super) const COMMANDS_BYTES_MAX: usize = 64 << 20;
/// What a command is taken to cost beside its bytes.
const OVERHEAD_BYTES: usize = 256;

/// Bounds the memory of a queue.
pub(super) struct Budget {
    used: Arc<AtomicUsize>,
    bytes_max: usize,
}

/// Bytes that count against a [`Budget`] until they are dropped.
pub(super) struct Charged {
    pub(super) bytes: Vec<u8>,
    used: Arc<AtomicUsize>,
}

impl Budget {
    pub(super) fn new(bytes_max: usize) -> Self {
        let used = Arc::default();
        Budget { used, bytes_max }
    }

    /// Copies the bytes, unless the budget is used up. The last copy may exceed it, so that a
    /// command that is too large is refused as such.
    pub(super) fn charge(&self, bytes: &[u8]) -> Option<Charged> {
        let cost = bytes.len() + OVERHEAD_BYTES;
        let add = |used: usize| (used < self.bytes_max).then(|| used + cost);
        let (used, order) = (&self.used, Ordering::Relaxed);
        used.fetch_update(order, order, add).ok().map(|_| Charged {
            bytes: bytes.to_vec(),
            used: Arc::clone(used),
        })
    }
}

impl Drop for Charged {
    fn drop(&mut self) {
        let cost = self.bytes.len() + OVERHEAD_BYTES;
        self.used.fetch_sub(cost, Ordering::Relaxed);
    }
}

type Answerer<A> = Box<dyn FnOnce(Outcome<A>) + Send>;
type Reader<S> = Box<dyn FnOnce(Option<&S>) + Send>;
type Order = Box<dyn FnOnce(&mut Machine, Instant) + Send>;

/// What a client waits for, and until when.
pub(super) enum Client<S: State> {
    Command(Charged, time::Instant, Answerer<S::Answer>),
    Read(time::Instant, Reader<S>),
}

impl<S: State> AsRef<[u8]> for Client<S> {
    fn as_ref(&self) -> &[u8] {
        match self {
            Client::Command(command, ..) => &command.bytes,
            Client::Read(..) => &[],
        }
    }
}

impl<S: State> Client<S> {
    pub(super) fn may_retry(&self) -> bool {
        let (Client::Command(_, until, _) | Client::Read(until, _)) = self;
        time::Instant::now() < *until
    }

    pub(super) fn refuse(self, why: Why) {
        match self {
            Client::Command(_, _, answer) => answer(Outcome::Not(why)),
            Client::Read(_, look) => look(None),
        }
    }
}

pub(super) enum Mail<S: State> {
    Client(Client<S>),
    Operator(Order),
}
