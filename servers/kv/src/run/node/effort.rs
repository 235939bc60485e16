//! How long clients have kept the thread busy since the engine's last turn.
//!
//! Each script is short, but a thousand in a row would cost a leader its leadership. So once a turn
//! has used its time, potentially slow requests wait for the next one.

use core::cell::Cell;
use core::time::Duration;

/// The share of one turn.
const TURN_TIME_MAX: Duration = Duration::from_millis(20);

#[derive(Debug, Default)]
pub(crate) struct Effort {
    spent: Cell<Duration>,
}

impl Effort {
    /// Whether a request that may take long can be served in this turn.
    pub(crate) fn has_time(&self) -> bool {
        self.spent.get() < TURN_TIME_MAX
    }

    /// One took so long.
    pub(crate) fn spend(&self, time: Duration) {
        self.spent.update(|spent| spent + time);
    }

    /// A request waits for the next turn, and is woken after it.
    pub(crate) fn exhaust(&self) {
        self.spend(TURN_TIME_MAX);
    }

    /// The engine has had its turn.
    pub(super) fn renew(&self) {
        self.spent.take();
    }
}
