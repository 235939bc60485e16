//! Recovery from a wrong clock, by the rule of [`clocks::Latest`].
//!
//! After a correction it is unknown how much time has passed, so all waits restart and a leader
//! steps down. A promise not to vote also holds by the old time: if that was the right one after
//! all, this node has not helped to elect a leader too early.
//!
//! The fast path stores a bare [`Instant`], and the node consults [`Latest`] only for a reading
//! before it. Only `handle_timeout` applies a correction, because other calls have checked the
//! node's role by the time they look at the clock.
//!
//! Bounds: a reading at most [`Latest::FAR`] ahead stops the timers for as long as it is ahead.

use clocks::{Duration, Instant, Latest, Reading};

use super::{Node, Timer};
use crate::read::ReadFailure;

impl Node {
    /// Any call was given a time before the latest one.
    #[cold]
    #[inline(never)]
    pub(super) fn on_earlier_time(&mut self, now: Instant) {
        self.on_time_running_back();
        let mut latest = self.setback;
        if latest.now() != self.now {
            latest = Latest::new(self.now);
        }
        if latest.observe(now) == Reading::Behind {
            // A reading that is merely late leaves no trace.
            let is_far = latest.poll_timeout().is_some();
            self.setback = if is_far { latest } else { Latest::default() };
        }
        if let Some(recheck) = self.setback.poll_timeout() {
            // The other deadlines may lie in the wrong future.
            self.timers.set(Timer::Read, recheck);
        }
    }

    /// `handle_timeout` was given such a time, and the timers that were due have fired.
    #[cold]
    #[inline(never)]
    pub(super) fn on_earlier_timeout(&mut self, now: Instant) {
        let Some(recheck) = self.setback.poll_timeout() else {
            return;
        };
        if self.setback.observe(now) == Reading::Behind {
            return self.timers.set(Timer::Read, recheck);
        }
        self.sticky_until_before = self.now.saturating_add(self.current.stickiness);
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

    /// Whether a promise from before the correction would still hold if the clock had been right.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_sticky_as_before(&self) -> bool {
        let rest = self.sticky_until_before.saturating_since(self.now);
        Duration::ZERO < rest && rest <= self.current.stickiness
    }
}
