//! Recovery from a wrong clock. [`clocks::Latest`] decides when a reading that is earlier than the
//! previous ones is accepted as a correction.
//!
//! After a correction it is unknown how much time has passed, so all timers restart and a leader
//! steps down. A node refuses votes for the *stickiness period* after it has heard from a leader,
//! and after a correction it measures that period by both the new and the old clock. So even if the
//! old clock was right after all, this node does not help to elect a leader too early.
//!
//! Normally the node only stores the latest [`Instant`]. It consults [`Latest`] when a reading is
//! earlier than that. Only `handle_timeout` applies a correction, because other calls have checked
//! the node's role by the time they look at the clock.
//!
//! If the clock goes back by at most [`Latest::FAR`], nothing is corrected: the timers pause until
//! the clock reaches its earlier value again.

use clocks::{Duration, Instant, Latest, Reading};

use super::{Node, Timer};
use crate::read::ReadFailure;

impl Node {
    /// Handles a call whose `now` is earlier than the latest time seen.
    #[cold]
    #[inline(never)]
    pub(super) fn on_earlier_time(&mut self, now: Instant) {
        self.invalidate_lease();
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
            // Use the read timer to look at the clock again. The other deadlines were computed from
            // the suspect time, and may be far in the future.
            self.timers.set(Timer::Read, recheck);
        }
    }

    /// Corrects the clock if the earlier time is confirmed. `handle_timeout` calls this after the
    /// expired timers have fired.
    #[cold]
    #[inline(never)]
    pub(super) fn maybe_correct_clock(&mut self, now: Instant) {
        let Some(recheck) = self.clock_check.poll_timeout() else {
            return;
        };
        if self.clock_check.observe(now) == Reading::Behind {
            return self.timers.set(Timer::Read, recheck);
        }
        self.election.sticky_until_by_old_clock =
            self.now.saturating_add(self.membership.stickiness);
        self.now = now;
        // Heartbeats from before the correction must not count towards a lease.
        self.invalidate_lease();
        self.reads.fail_all(ReadFailure::LeaderChanged);
        self.incoming = None;
        self.clear_timers();
        self.become_follower();
        self.mark_leader_heard();
        if let Some(since) = &mut self.dirty_since {
            *since = now;
        }
        self.arm_disk_timer();
    }

    /// Whether the stickiness period from before the correction would still run by the old clock.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_sticky_by_old_clock(&self) -> bool {
        let remaining = self
            .election
            .sticky_until_by_old_clock
            .saturating_since(self.now);
        Duration::ZERO < remaining && remaining <= self.membership.stickiness
    }
}
