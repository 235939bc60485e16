//! A time budget for slow client requests, such as scripts, between two *turns* (passes) of the
//! replication engine.
//!
//! Clients and the engine share one thread. Each script is short, but a thousand in a row would
//! delay heartbeats and cost a leader its leadership. So once the budget is used up, potentially
//! slow requests wait. `serve` spends the budget, and the event loop renews it after each turn.

use core::cell::Cell;
use core::time::Duration;

/// The time that slow requests may take between two turns.
const TURN_TIME_MAX: Duration = Duration::from_millis(20);

/// The time that slow requests have taken since the last turn.
#[derive(Debug, Default)]
pub(crate) struct Effort {
    spent: Cell<Duration>,
}

impl Effort {
    /// Whether a request that may take long can be served in this turn.
    pub(crate) fn has_time(&self) -> bool {
        self.spent.get() < TURN_TIME_MAX
    }

    /// Records the time that a request took.
    pub(crate) fn spend(&self, time: Duration) {
        self.spent.update(|spent| spent + time);
    }

    /// Uses up this turn's time, so that the event loop wakes stalled requests after the next turn.
    pub(crate) fn exhaust(&self) {
        self.spend(TURN_TIME_MAX);
    }

    /// Resets the time after a turn of the engine.
    pub(super) fn renew(&self) {
        self.spent.take();
    }
}
