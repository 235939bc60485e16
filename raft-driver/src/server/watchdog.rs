//! Ends the calls that wait for a stopped node, if a job keeps its threads from finishing.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::prelude::*;
use super::runtime::spawn;
use super::shared::Shared;

/// A slow disk must not fail the shutdown of a handle with a short timeout.
const GRACE_MIN: Duration = Duration::from_secs(5);
const INTERVAL: Duration = Duration::from_millis(100);

/// A thread that runs from a node's stop until this is dropped.
pub(super) struct Watchdog(Option<(Sender<()>, JoinHandle<()>)>);

impl Watchdog {
    /// `jobs` names what may hang, for the error. If no thread can be started, calls wait for ever.
    pub(super) fn start(shared: Arc<Shared>, jobs: String) -> Self {
        let (sender, receiver) = channel();
        let stopped_at = Instant::now();
        let thread = spawn("watchdog", move || {
            let mut pause = GRACE_MIN;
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
