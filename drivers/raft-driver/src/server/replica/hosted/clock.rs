//! The clock of a replica on a host. It follows the host's, which [may be
//! slowed](crate::server::host).
//!
//! This clock also speeds up the first election. After a restart of several hosts, each member
//! would wait for an election timeout, a random one would win, and the winner would then transfer
//! leadership to the group's preferred leader. Instead each member skips the time in which it
//! refuses votes. That time only protects leases, and a host uses none. The preferred leader also
//! skips its election timeout, while the clocks of the others are paused.

use clocks::{Duration, Instant};

/// A clock that begins at zero, and can skip ahead and pause. In all methods, `now` is the time on
/// the host's clock.
#[derive(Default)]
pub(super) struct Clock {
    /// The host's real time when the replica began.
    pub(super) began: Duration,
    /// How far the host's clock is behind real time.
    pub(super) host_lag: Duration,
    /// With `host`: the clock shows `own` until the host's clock reaches `host`, and from then on
    /// advances at the speed of the host's clock.
    own: Instant,
    host: Instant,
}

impl Clock {
    /// Starts the clock at zero.
    pub(super) const fn begin(&mut self, now: Instant, host_lag: Duration) {
        self.began = now.saturating_add(host_lag).saturating_since(Instant::ZERO);
        self.host = now;
        self.host_lag = host_lag;
    }

    /// The replica's time when the host's clock shows `now`.
    pub(super) const fn read(&self, now: Instant) -> Instant {
        self.own.saturating_add(now.saturating_since(self.host))
    }

    /// Returns the microseconds by which this clock is behind the real time since the replica
    /// began. The result is negative if the clock has skipped ahead.
    pub(super) const fn lag(&self, now: Instant) -> i64 {
        let real = now.saturating_add(self.host_lag).saturating_sub(self.began);
        let shown = self.read(now);
        real.as_micros()
            .wrapping_sub(shown.as_micros())
            .cast_signed()
    }

    /// Returns the host's time at which this clock shows `at`, or `now` if it already has.
    pub(super) fn host_at(&self, now: Instant, at: Instant) -> Instant {
        if at > self.read(now) {
            self.host.saturating_add(at.saturating_since(self.own))
        } else {
            now
        }
    }

    /// Jumps forward to the reading `age`, and stands still there for `pause`. It does nothing if
    /// the clock has already reached `age`.
    pub(super) fn skip(&mut self, now: Instant, age: Duration, pause: Duration) {
        let own = Instant::ZERO.saturating_add(age);
        if own > self.read(now) {
            self.own = own;
            self.host = now.saturating_add(pause);
        }
    }

    /// Lets the clock run again, if `skip` has paused it.
    pub(super) fn end_pause(&mut self, now: Instant) {
        self.host = self.host.min(now);
    }
}

#[cfg(test)]
mod tests;
