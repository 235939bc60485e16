//! Lets a standby thread run the event loop while the loop's own thread is stuck in a job.
//!
//! The loop's own thread runs quick jobs itself, through [`SharedLoop::release_for`]. The standby
//! thread calls [`SharedLoop::stand_in`] periodically, in `runtime::standby_thread`. This type is
//! generic, so it serves a node, a host, and the loom models, which have no real event loop.

use std::mem;
use std::sync::atomic::Ordering;
use std::sync::{PoisonError, TryLockError};

use super::sync::{AtomicU64, Mutex, MutexGuard, lock};

/// The event loop behind a lock, and a counter by which the standby thread detects a slow job.
pub(crate) struct SharedLoop<T> {
    event_loop: Mutex<T>,
    /// Incremented when a job on the loop's own thread begins and when it ends, so it is odd during
    /// such a job.
    jobs: AtomicU64,
}

impl<T> SharedLoop<T> {
    pub(crate) fn new(event_loop: T) -> Self {
        SharedLoop {
            event_loop: Mutex::new(event_loop),
            jobs: AtomicU64::new(0),
        }
    }

    /// Locks the loop.
    pub(crate) fn take(&self) -> MutexGuard<'_, T> {
        lock(&self.event_loop)
    }

    /// Unlocks the loop, runs `job`, and locks the loop again. `wake` must interrupt the loop's
    /// current or next wait, in which the standby thread may be blocked.
    pub(crate) fn release_for<'a>(
        &'a self,
        held: MutexGuard<'a, T>,
        job: impl FnOnce(),
        wake: impl FnOnce(),
    ) -> MutexGuard<'a, T> {
        drop(held);
        self.jobs.fetch_add(1, Ordering::SeqCst);
        job();
        self.jobs.fetch_add(1, Ordering::SeqCst);

        // If the lock is taken, the standby thread has the loop. Wake it, so that it sees the new
        // count and releases the lock.
        self.event_loop.try_lock().unwrap_or_else(|_| {
            wake();
            self.take()
        })
    }

    /// If the loop's thread is in the same job as at the last call, runs turns until that job ends
    /// or `turn` returns false. `seen` holds the counter between calls, and starts at zero.
    pub(crate) fn stand_in(&self, seen: &mut u64, mut turn: impl FnMut(&mut T) -> bool) {
        let before = mem::replace(seen, self.jobs.load(Ordering::SeqCst));
        // No job runs, or the job that runs has begun since the last call.
        if seen.is_multiple_of(2) || *seen != before {
            return;
        }

        let mut held = match self.event_loop.try_lock() {
            Ok(held) => held,
            Err(TryLockError::Poisoned(held)) => held.into_inner(),
            // The job has just ended, and the loop's thread has the lock again.
            Err(TryLockError::WouldBlock) => return,
        };
        // The loop's own thread increments the counter before it calls `wake`, so the turn that
        // `wake` interrupts is the last.
        while self.jobs.load(Ordering::SeqCst) == *seen {
            if !turn(&mut held) {
                break;
            }
        }
    }

    pub(crate) fn into_inner(self) -> T {
        self.event_loop
            .into_inner()
            .unwrap_or_else(PoisonError::into_inner)
    }
}
