//! The clock of a replica on a host. It follows the host's, which [may be slowed](crate::server::host).
//!
//! After a restart of several hosts, each member would wait for an election timeout, a random one
//! would win, and it would then hand over to the first of the placement. Instead each member skips
//! the time in which it refuses votes, which only protects leases, and a server uses none. The first
//! member also skips its election timeout, and the clocks of the others stand still meanwhile.

use clocks::{Duration, Instant};

#[derive(Default)]
pub(super) struct Clock {
    /// The host's real time when the replica began.
    pub(super) began: Duration,
    /// How far the host's clock is behind real time.
    pub(super) host_lag: Duration,
    /// It shows `own` until the host's clock shows `host`, and then runs with that.
    own: Instant,
    host: Instant,
}

impl Clock {
    pub(super) const fn begin(&mut self, now: Instant, host_lag: Duration) {
        self.began = now.saturating_add(host_lag).saturating_since(Instant::ZERO);
        (self.host, self.host_lag) = (now, host_lag);
    }

    pub(super) const fn read(&self, now: Instant) -> Instant {
        self.own.saturating_add(now.saturating_since(self.host))
    }

    /// The microseconds by which it is behind the replica's real age.
    pub(super) const fn lag(&self, now: Instant) -> i64 {
        let real = now.saturating_add(self.host_lag).saturating_sub(self.began);
        (real.as_micros().wrapping_sub(self.read(now).as_micros())).cast_signed()
    }

    /// The host's time at which it shows `at`.
    pub(super) fn host_at(&self, now: Instant, at: Instant) -> Instant {
        match at > self.read(now) {
            true => self.host.saturating_add(at.saturating_since(self.own)),
            false => now,
        }
    }

    /// Goes forward to this age, and stands still there for the `pause`.
    pub(super) fn skip(&mut self, now: Instant, age: Duration, pause: Duration) {
        let own = Instant::ZERO.saturating_add(age);
        if own > self.read(now) {
            (self.own, self.host) = (own, now.saturating_add(pause));
        }
    }

    pub(super) fn end_pause(&mut self, now: Instant) {
        self.host = self.host.min(now);
    }
}
