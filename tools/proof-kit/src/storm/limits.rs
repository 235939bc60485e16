//! The limits after which a simulation run gives up, and reports a violation of liveness.
//!
//! [`Storm::step`] checks them before each event. A run has a phase with faults, and then a
//! recovery phase (`is_calm`) that ends when the liveness condition holds. The limits count events,
//! not simulated time. `ENDS` is the built-in liveness invariant.

use super::Storm;
use crate::law::{ENDS, Judge};
use crate::process::Process;

/// The number of events within which the cluster must recover after the last fault.
const RECOVERY_EVENTS_MAX: u64 = 50_000;
/// A large cluster gets this many events for each link instead, if that is more. Its broadcasts
/// alone would use up the fixed limit within a few timeouts.
const RECOVERY_EVENTS_PER_LINK: u64 = 1_000;
/// The number of events within which the phase with faults must end.
pub(super) const EVENTS_MAX: u64 = 1_000_000;
/// The number of consecutive events that may have no effect, such as stale timers, before the run
/// counts as stuck.
const IDLE_STEPS_MAX: u32 = 1_000_000;

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Whether the run has exceeded a limit of its current phase.
    pub(super) fn is_too_long(&self) -> bool {
        let links = (self.world.hosts.len() as u64).pow(2);
        let events_max = if self.world.is_calm {
            self.recovery_start + RECOVERY_EVENTS_MAX.max(links * RECOVERY_EVENTS_PER_LINK)
        } else {
            EVENTS_MAX
        };
        self.events > events_max || self.idle_steps > IDLE_STEPS_MAX
    }

    /// Ends the run with a violation of liveness.
    pub(super) fn give_up(&mut self) {
        self.is_stuck = true;
        // `recovery_start` is zero before the recovery phase, so this counts the current phase.
        let events = self.events - self.recovery_start;
        let describe = || {
            if events > EVENTS_MAX && !self.world.is_calm {
                format!("{events} events before the faults ended; do packets multiply?")
            } else {
                format!("no recovery after {events} events without a fault")
            }
        };
        self.world.court.must(ENDS.name, false, describe);
    }
}
