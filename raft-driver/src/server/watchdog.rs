//! Ends the calls that wait for a stopped node to finish, if a hung job keeps its threads running.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::prelude::*;
use super::runtime::spawn;
use super::shared::Shared;

/// No call is given up sooner after the stop, so that a slow disk does not fail the shutdown of a
/// handle with a short timeout.
const GRACE_MIN: Duration = Duration::from_secs(5);
/// How often the timeouts of the calls are checked after that.
const INTERVAL: Duration = Duration::from_millis(100);

/// A thread that runs from a node's stop until this is dropped.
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
            // Only a caller's waker could have panicked there.
            let _ = thread.join();
        }
    }
}
