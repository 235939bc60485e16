//! Recovery from a wrong clock reading. [`clocks::Latest`] keeps the highest reading so far, and
//! decides when a lower one means that the clock was corrected.
//!
//! Timers are set from the reading passed to each call, even a low one, because an early timer only
//! repeats a request. Leases need more care. A follower counts the lease that it grants from the
//! highest reading, and a leader gives up its lease as soon as the clock goes back.

use clocks::{Canonical, Duration, Instant, Reading};
use quorum::System;

use super::WindowMemory;
use super::node::Multi;
use super::phase::Phase;

impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Records a clock reading. Every call that can set a timer or a lease does so.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(super) fn read_clock(&mut self, now: Instant) {
        match self.clock.observe(now) {
            Reading::Current => {}
            Reading::Behind => self.drop_leader_lease(),
            Reading::Corrected { .. } => self.correct_clock(now),
        }
    }

    /// Drops a leader's lease, which may have been computed from a reading that was too high.
    #[cold]
    fn drop_leader_lease(&mut self) {
        if matches!(self.phase, Phase::Leading { .. }) {
            (self.lease.until, self.lease.is_renewing) = (Instant::ZERO, false);
        }
    }

    /// Handles a clock that was set back: shortens every wait to what it would be if it had started
    /// at `now`. For timers that is `config.patience`, the timeout.
    #[cold]
    fn correct_clock(&mut self, now: Instant) {
        self.drop_leader_lease();
        let length = Duration::from_micros(u64::from(self.lease.length));
        self.lease.until = self.lease.until.min(now.saturating_add(length));
        self.next_heartbeat = self
            .next_heartbeat
            .min(now.saturating_add(self.config.patience));
        self.elector.correct_clock(now, self.config.patience);
    }
}
