//! Recovery from a wrong clock. [`clocks::Latest`] decides when a reading that is earlier than the
//! previous ones is accepted as a correction.
//!
//! After a correction it is unknown how much time has passed, so all timers restart and a leader
//! steps down. A node refuses votes for the *stickiness period* after it has heard from a leader,
//! and it also measures that period by the old clock. If the old clock was right after all, this
//! node has not helped to elect a leader too early.
//!
//! The fast path stores a bare [`Instant`], and the node consults [`Latest`] only for an earlier
//! reading. Only `handle_timeout` applies a correction, because other calls have checked the node's
//! role by the time they look at the clock.
//!
//! A reading at most [`Latest::FAR`] ahead stops the timers until the clock catches up with it.

use clocks::{Duration, Instant, Latest, Reading};

use super::{Node, Timer};
use crate::read::ReadFailure;

impl Node {
    /// Handles a call whose `now` is earlier than the latest time seen.
    #[cold]
    #[inline(never)]
    pub(super) fn on_earlier_time(&mut self, now: Instant) {
        self.on_time_running_back();
        let mut latest = self.clock_check;
        if latest.now() != self.now {
            latest = Latest::new(self.now);
        }
        if latest.observe(now) == Reading::Behind {
            // A reading that is only slightly behind is not remembered.
            let is_far = latest.poll_timeout().is_some();
            self.clock_check = if is_far { latest } else { Latest::default() };
        }
        if let Some(recheck) = self.clock_check.poll_timeout() {
            // The other deadlines were set by the suspect time, and may be far in the future.
            self.timers.set(Timer::Read, recheck);
        }
    }

    /// Corrects the clock if the earlier time is confirmed. `handle_timeout` calls this after the
    /// expired timers have fired.
    #[cold]
    #[inline(never)]
    pub(super) fn on_earlier_timeout(&mut self, now: Instant) {
        let Some(recheck) = self.clock_check.poll_timeout() else {
            return;
        };
        if self.clock_check.observe(now) == Reading::Behind {
            return self.timers.set(Timer::Read, recheck);
        }
        self.election.sticky_until_by_old_clock =
            self.now.saturating_add(self.membership.stickiness);
        self.now = now;
        // Leases restart as well.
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

    /// Whether the stickiness period from before the correction would still run by the old clock.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_sticky_by_old_clock(&self) -> bool {
        let rest = self
            .election
            .sticky_until_by_old_clock
            .saturating_since(self.now);
        Duration::ZERO < rest && rest <= self.membership.stickiness
    }
}
