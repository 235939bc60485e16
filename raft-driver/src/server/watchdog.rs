//! Ends the calls that wait for a stopped node to finish, if a hung job keeps its threads running.
//!
//! A stopped node waits for its jobs, so a state machine or a disk that hangs would block
//! `shutdown` forever. The event loop no longer runs then, so it starts a [`Watchdog`] to enforce
//! the timeouts of such calls.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::prelude::*;
use super::runtime::spawn;
use super::shared::Shared;

/// No call times out sooner than this after the stop, so that a slow disk does not fail the
/// shutdown of a handle with a short timeout.
const GRACE_MIN: Duration = Duration::from_secs(5);
/// How often the timeouts of the calls are checked after that.
const INTERVAL: Duration = Duration::from_millis(100);

/// A thread that runs from a node's stop until this value is dropped, and the channel that ends it.
/// `None` if the thread could not be started.
pub(super) struct Watchdog(Option<(Sender<()>, JoinHandle<()>)>);

impl Watchdog {
    /// Starts the thread. `jobs` names the work that may hang, for the error message. If no thread
    /// can be started, calls wait for as long as the job hangs.
    pub(super) fn start(shared: Arc<Shared>, jobs: String) -> Self {
        let (sender, receiver) = channel();
        let stopped_at = Instant::now();
        let thread = spawn("watchdog", move || {
            let mut pause = GRACE_MIN;
            // Nothing is ever sent. Dropping the sender ends the loop.
            while receiver.recv_timeout(pause) == Err(RecvTimeoutError::Timeout) {
                shared.give_up_finishing(stopped_at.elapsed(), &jobs);
                pause = INTERVAL;
            }
        });
        Watchdog(thread.ok().map(|thread| (sender, thread)))
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            // The thread can panic only in a caller's waker, which is no concern of the node.
            let _ = thread.join();
        }
    }
}
