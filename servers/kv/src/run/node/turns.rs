//! Measures the most CPU time that the node's thread has used between two *turns* (passes) of the
//! replication engine.
//!
//! Clients and the engine share that thread, so this metric shows how long requests can delay
//! heartbeats. CPU time leaves out the pauses that the operating system causes. The event loop
//! calls `Turns::end` after each turn.

use std::time::Duration;

use prometheus::Gauge;
use rustix::time::{ClockId, clock_gettime};

use crate::base::watch::Instant;

/// Reading the CPU time is a system call, so turns within this time count as one.
const RESOLUTION: Duration = Duration::from_millis(1);

/// The latest reading of the CPU time, and the metric that it updates.
pub(super) struct Turns {
    /// The metric that holds the maximum, in seconds.
    longest: Gauge,
    /// When the CPU time was last read.
    read_at: Instant,
    /// The thread's CPU time at `read_at`.
    used: Duration,
}

/// The CPU time that the current thread has used since it started.
fn cpu_time() -> Duration {
    #[cfg(test)]
    if crate::base::simulated::current().is_some() {
        return Duration::ZERO;
    }
    clock_gettime(ClockId::ThreadCPUTime)
        .try_into()
        .unwrap_or_default()
}

impl Turns {
    pub(super) fn new(longest: Gauge) -> Self {
        Self {
            longest,
            read_at: Instant::now(),
            used: cpu_time(),
        }
    }

    /// Records the end of a turn.
    pub(super) fn end(&mut self) {
        let now = Instant::now();
        if now >= self.read_at + RESOLUTION {
            let before = core::mem::replace(&mut self.used, cpu_time());
            let seconds = self.used.saturating_sub(before).as_secs_f64();
            self.longest.set(self.longest.get().max(seconds));
            self.read_at = now;
        }
    }
}
