//! A clock that was wrong.
//!
//! The latest time seen never falls: a clock that runs back counts as standing still, so nobody's promise
//! ends early. By that rule alone, one reading far in the future would stop every timer until then.
//!
//! So a clock that is far behind the latest time, twice in a row, counts as put right. Nobody knows how
//! much time has passed meanwhile, so all waits begin anew and a leader gives way, as after a restart.
//! What was promised before still holds by the old time as well: if that was the right one after all, no
//! voter has helped anybody into office too early.
//!
//! Bounds: a reading less than [`FAR`] ahead stops the timers for as long as it is ahead.

use clocks::{Duration, Instant};

use super::{Node, Timer};
use crate::read::ReadFailure;

/// From here on a clock is not just read late.
const FAR: Duration = Duration::from_millis(10_000);

impl Node {
    /// A time before the latest that was seen.
    #[cold]
    #[inline(never)]
    pub(super) fn on_earlier_time(&mut self, now: Instant) {
        self.on_time_running_back();
        if now.saturating_add(FAR) < self.now {
            self.put_back = now;
            // The driver is to come back at once, and not when the wrong time has come.
            self.timers.set(Timer::Read, now);
        }
    }

    /// The driver looks at the timers at an earlier time. If it was far behind already at `earlier`,
    /// that is the right one.
    #[cold]
    #[inline(never)]
    pub(super) fn maybe_begin_anew(&mut self, earlier: Instant, now: Instant) {
        let is_second = earlier <= now && now <= earlier.saturating_add(FAR);
        if self.put_back != now || !is_second {
            return;
        }
        self.put_back = self.now.saturating_add(self.current.stickiness);
        self.now = now;
        // Leases begin anew as well.
        self.on_time_running_back();
        self.reads.fail_all(ReadFailure::LeaderChanged);
        self.incoming = None;
        self.clear_timers();
        self.become_follower();
        self.mark_heard();
        if let Some(since) = &mut self.dirty_since {
            *since = now;
        }
        self.arm_disk();
    }

    /// Whether a promise from before the clock was put back would hold if it had been right.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_sticky_as_before(&self) -> bool {
        let rest = self.put_back.saturating_since(self.now);
        Duration::ZERO < rest && rest <= self.current.stickiness
    }
}
