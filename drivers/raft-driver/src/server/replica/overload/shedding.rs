//! Records whether a node is [overloaded](super) with one kind of call, and how long the callers
//! wait.
//!
//! A caller's *patience* is its timeout, or the shorter time after which callers drop their calls.

use clocks::{Duration, Instant};

/// An overloaded node keeps this fraction of the callers' patience in each of its queues.
const PATIENCE_DIVISOR: u64 = 5;
/// However hasty some callers are, the window keeps this fraction of its usual size.
const WINDOW_DIVISOR_MAX: u64 = 50;

/// The calls of one kind that were dropped since the last review.
#[derive(Default)]
pub(in crate::server::replica) struct Dropped {
    /// All calls of that kind that were open, dropped or not.
    pub(in crate::server::replica) open: u64,
    calls: u64,
    /// The sum of the times that they have waited.
    waited: Duration,
    timeout_max: Duration,
}

impl Dropped {
    pub(in crate::server::replica) fn add(&mut self, waited: Duration, timeout: Duration) {
        self.calls += 1;
        self.waited = self.waited.saturating_add(waited);
        self.timeout_max = self.timeout_max.max(timeout);
    }
}

#[derive(Default)]
pub(super) struct Shedding {
    /// Whether calls have waited since the last review, while the node was overloaded. It then
    /// stays so, however late the next review is.
    has_waited: bool,
    /// Otherwise it is overloaded until this instant. The next three fields hold only meanwhile.
    until: Instant,
    /// The shortest patience of a call that has expired.
    patience_min: Duration,
    /// The longest timeout of a call that has expired.
    timeout_max: Duration,
    /// The time after which most callers drop their calls, if they do.
    dropped_after: Option<Duration>,
    /// By how many the dropped calls have lately outnumbered the others.
    dropped_excess: i64,
}

impl Shedding {
    pub(super) fn is_active(&self, now: Instant) -> bool {
        self.has_waited || now < self.until
    }

    pub(super) fn on_waiting(&mut self, now: Instant, timeout: Duration) {
        self.has_waited |= self.patience(now, timeout).is_some();
    }

    /// Prolongs an overload in which calls that it may refuse have waited. `waiting` is the
    /// shortest timeout of the calls that still wait.
    pub(super) fn review(&mut self, until: Instant, waiting: Option<Duration>) {
        // Dropped calls are only counted while calls wait. The next count finds those of several
        // reviews, which seem to have waited longer than they have, so it must not be a majority.
        if waiting.is_none() {
            self.dropped_excess = i64::MIN;
        }
        if self.has_waited {
            self.until = until;
            self.has_waited = waiting.is_some_and(|timeout| timeout <= self.timeout_max);
        }
    }

    /// Begins or prolongs an overload, for calls with at most this timeout.
    pub(super) fn on_expired(&mut self, now: Instant, until: Instant, timeout: Duration) {
        if !self.is_active(now) {
            (self.patience_min, self.timeout_max) = (timeout, timeout);
            self.dropped_after = None;
        }
        self.until = until;
        self.patience_min = self.patience_min.min(timeout);
        self.timeout_max = self.timeout_max.max(timeout);
    }

    /// Is overloaded for at least as long as `other`, whose clock shows `other_now`.
    pub(super) fn follow(&mut self, now: Instant, other: &Shedding, other_now: Instant) {
        if other.is_active(other_now) {
            let until = now.saturating_add(other.until.saturating_since(other_now));
            self.on_expired(now, until.max(self.until), other.timeout_max);
        }
    }

    pub(super) const fn on_offered(&mut self, calls: u64) {
        self.dropped_excess = self.dropped_excess.saturating_sub_unsigned(calls);
    }

    /// Counts dropped calls as expired, if they are the majority and have waited for at least
    /// `waited_min` on average. A few callers that leave must not cost the others their burst.
    pub(super) fn on_dropped(
        &mut self,
        now: Instant,
        until: Instant,
        dropped: &Dropped,
        waited_min: Duration,
    ) {
        // Earlier calls are forgotten, but one review alone is never a majority.
        let excess_min = 0_i64.saturating_sub_unsigned(2 * dropped.open);
        let excess = self.dropped_excess.max(excess_min);
        let excess = excess.saturating_add_unsigned(2 * dropped.calls);
        self.dropped_excess = excess.min(0);

        let waited = dropped.waited.saturating_div(dropped.calls.max(1));
        if excess > 0 && waited >= waited_min {
            self.on_expired(now, until, dropped.timeout_max);
            self.patience_min = self.patience_min.min(waited);
            self.dropped_after = Some(waited);
        }
    }

    /// The patience of a call with this timeout, if such calls may be refused.
    pub(super) fn patience(&self, now: Instant, timeout: Duration) -> Option<Duration> {
        let is_affected = self.is_active(now) && timeout <= self.timeout_max;
        is_affected.then(|| {
            self.dropped_after
                .map_or(timeout, |after| after.min(timeout))
        })
    }

    /// The work that may wait to be admitted ahead of a call, if such calls may be refused.
    pub(super) fn delay(
        &self,
        now: Instant,
        timeout: Duration,
        usual: Duration,
    ) -> Option<Duration> {
        let patience = self.patience(now, timeout)?;
        Some(patience.saturating_div(PATIENCE_DIVISOR).min(usual))
    }

    /// The work that may be admitted. All calls share it, so it suits the hastiest.
    pub(super) fn target(&self, now: Instant, usual: Duration) -> Duration {
        if !self.is_active(now) {
            return usual;
        }
        let target = self.patience_min.saturating_div(PATIENCE_DIVISOR);
        target.clamp(usual.saturating_div(WINDOW_DIVISOR_MAX), usual)
    }
}
