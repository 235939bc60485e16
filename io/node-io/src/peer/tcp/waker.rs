//! Ends a reactor's wait from another thread.
//!
//! An atomic state says whether the reactor is waiting, so that waking a busy reactor needs no
//! system call.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{self, Wake};

use mio::{Registry, Token};

/// The reactor is not waiting, and no wake-up is pending.
const RUNNING: u8 = 0;
/// The reactor is waiting for its sockets, or is about to.
const WAITING: u8 = 1;
/// A wake-up is pending.
const WOKEN: u8 = 2;

/// Makes the current or the next [`poll`](super::Reactor::poll) of a reactor return. It does
/// nothing once the reactor is dropped.
#[derive(Clone, Debug)]
pub struct Waker(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    waker: mio::Waker,
    /// `RUNNING`, `WAITING` or `WOKEN`. It is only ever swapped, so the reactor sees all that a
    /// thread did before it called `wake`.
    state: AtomicU8,
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // If this fails, the reactor wakes at its next tick.
        let _ = self.waker.wake();
    }
}

impl Waker {
    pub(super) fn new(registry: &Registry, token: Token) -> io::Result<Self> {
        Ok(Self(Arc::new(Shared {
            waker: mio::Waker::new(registry, token)?,
            state: AtomicU8::new(RUNNING),
        })))
    }

    /// Wakes the reactor. This is a system call only if the reactor is waiting.
    pub fn wake(&self) {
        if self.0.state.swap(WOKEN, Ordering::AcqRel) == WAITING {
            self.0.wake_by_ref();
        }
    }

    /// A waker that makes the reactor serve its connections, without making `poll` return.
    pub(super) fn interrupter(&self) -> task::Waker {
        Arc::clone(&self.0).into()
    }

    /// Marks the reactor as waiting. Returns whether it was woken since its last wait.
    pub(super) fn begin_wait(&self) -> bool {
        self.0.state.swap(WAITING, Ordering::AcqRel) == WOKEN
    }

    /// Marks the reactor as running. Returns whether it was woken during the wait.
    pub(super) fn end_wait(&self) -> bool {
        self.0.state.swap(RUNNING, Ordering::AcqRel) == WOKEN
    }
}
