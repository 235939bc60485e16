//! The hand-over of the event loop between its own thread and the standby thread.

use std::mem;
use std::sync::atomic::Ordering;
use std::sync::{PoisonError, TryLockError};

use super::sync::{AtomicU64, Mutex, MutexGuard, lock};

/// The loop, and what its thread tells the standby thread.
pub(super) struct Baton<T> {
    event_loop: Mutex<T>,
    /// Counts up when a quick job begins and when it ends, so it is odd during one.
    jobs: AtomicU64,
}

impl<T> Baton<T> {
    pub(super) fn new(event_loop: T) -> Self {
        Baton {
            event_loop: Mutex::new(event_loop),
            jobs: AtomicU64::new(0),
        }
    }

    pub(super) fn take(&self) -> MutexGuard<'_, T> {
        lock(&self.event_loop)
    }

    /// Lets go of the loop for one job, and takes it back. `wake` ends the current or the next wait
    /// of the loop, in which the standby thread may be.
    pub(super) fn put_down<'a>(
        &'a self,
        held: MutexGuard<'a, T>,
        job: impl FnOnce(),
        wake: impl FnOnce(),
    ) -> MutexGuard<'a, T> {
        drop(held);
        self.jobs.fetch_add(1, Ordering::SeqCst);
        job();
        self.jobs.fetch_add(1, Ordering::SeqCst);
        self.event_loop.try_lock().unwrap_or_else(|_| {
            wake();
            self.take()
        })
    }

    /// If the loop's thread is in the same job as at the last call, makes turns until that job ends
    /// or `turn` returns false. `seen` is the caller's memory, and begins at zero.
    pub(super) fn stand_in(&self, seen: &mut u64, mut turn: impl FnMut(&mut T) -> bool) {
        let before = mem::replace(seen, self.jobs.load(Ordering::SeqCst));
        if seen.is_multiple_of(2) || *seen != before {
            return;
        }
        let mut held = match self.event_loop.try_lock() {
            Ok(held) => held,
            Err(TryLockError::Poisoned(held)) => held.into_inner(),
            Err(TryLockError::WouldBlock) => return,
        };
        // The loop's thread counts up before it finds the lock taken and wakes this one.
        while self.jobs.load(Ordering::SeqCst) == *seen && turn(&mut held) {}
    }

    pub(super) fn into_inner(self) -> T {
        (self.event_loop.into_inner()).unwrap_or_else(PoisonError::into_inner)
    }
}
