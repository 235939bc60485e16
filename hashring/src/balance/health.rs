//! How far a node is trusted: not at all, a little while it is new, less after a failure.

use core::time::Duration;

use super::fade::{HalfLife, nanos};

/// A load of one request. Smaller parts are what is left of failures.
pub(super) const REQUEST: u64 = 256;

/// What a node can take for each share of its weight once it is trusted. During a slow start it is a part of this.
const TRUSTED: u64 = 256;

/// With how much a slow start begins: a tenth.
const NEWCOMER: u64 = 26;

/// An ejection lasts at most this many doublings of the first one: 256 times as long.
const DOUBLINGS_MAX: u32 = 8;

/// Until when a node is closed that the caller has suspended.
const SUSPENDED: u64 = u64::MAX;

/// The latest time there is: suspended nodes are closed even then.
pub(super) const LATEST: u64 = SUSPENDED - 1;

/// How careful a [`Balancer`](super::Balancer) is with nodes that fail and with nodes that are new.
///
/// The default suits requests that take milliseconds. A time of zero switches off what it belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Caution {
    /// A failed request counts as one in flight that fades by half in each such time. 1 s by default.
    ///
    /// A node that fails at once has nothing in flight, and to whoever looks for the least loaded one it is the best of
    /// all. This takes the advantage away.
    pub failure_half_life: Duration,
    /// After so many failures in a row a node is ejected: it gets no requests for a while. 5 by default.
    pub failures_max: u32,
    /// For how long at first, 1 s by default. Each ejection without a success since the last one is twice as long, up to 256
    /// times this.
    pub ejection_time: Duration,
    /// How long it takes until a node that has come, or come back, gets its full share. It begins with a tenth. Zero by
    /// default; caches and compilers that have to warm up need it.
    pub slow_start_time: Duration,
}

impl Caution {
    /// All nodes are treated alike, whatever they do.
    pub const NONE: Self = Self {
        failure_half_life: Duration::ZERO,
        failures_max: u32::MAX,
        ejection_time: Duration::ZERO,
        slow_start_time: Duration::ZERO,
    };
}

impl Default for Caution {
    fn default() -> Self {
        Self {
            failure_half_life: Duration::from_secs(1),
            failures_max: 5,
            ejection_time: Duration::from_secs(1),
            slow_start_time: Duration::ZERO,
        }
    }
}

/// A [`Caution`] in the units in which it is applied.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Rules {
    failure_half_life: HalfLife,
    /// What a failure adds to the load.
    failure_load: u64,
    failures_max: u32,
    ejection_time: u64,
    slow_start_time: u64,
}

impl Rules {
    pub(super) const fn new(caution: Caution) -> Self {
        Self {
            failure_half_life: HalfLife::new(caution.failure_half_life),
            failure_load: if caution.failure_half_life.is_zero() {
                0
            } else {
                REQUEST
            },
            failures_max: caution.failures_max,
            ejection_time: nanos(caution.ejection_time),
            slow_start_time: nanos(caution.slow_start_time),
        }
    }
}

/// What is known of a node. All times in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Health {
    /// No requests before this moment.
    closed_until: u64,
    /// The full share from this moment on.
    trusted_at: u64,
    /// What failures had added to the load when the last one came.
    failure_load: u64,
    failed_at: u64,
    /// Since the last success.
    failures: u32,
    ejections: u32,
}

impl Health {
    /// That of a node which comes, or comes back, at `now`. What it did before is forgotten.
    pub(super) fn new(now: u64, rules: &Rules) -> Self {
        Self {
            closed_until: now,
            trusted_at: now.saturating_add(rules.slow_start_time),
            failure_load: 0,
            failed_at: 0,
            failures: 0,
            ejections: 0,
        }
    }

    /// Forgets all that was timed by a clock that turned out wrong. A suspension stays.
    pub(super) fn forget(&mut self) {
        if !self.is_suspended() {
            self.closed_until = 0;
        }
        (self.trusted_at, self.failure_load) = (0, 0);
    }

    pub(super) fn suspend(&mut self) {
        self.closed_until = SUSPENDED;
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.closed_until == SUSPENDED
    }

    /// Whether requests may be sent as of `horizon`.
    #[inline]
    pub(super) fn is_open(&self, horizon: u64) -> bool {
        self.closed_until <= horizon
    }

    pub(super) fn succeeded(&mut self, began: u64) {
        if self.is_told_by(began) {
            self.failures = 0;
            self.ejections = 0;
        }
    }

    pub(super) fn failed(&mut self, began: u64, now: u64, rules: &Rules) {
        self.failure_load = self
            .failures_left(now, rules)
            .saturating_add(rules.failure_load);
        self.failed_at = now;
        if !self.is_told_by(began) {
            return;
        }
        self.failures = self.failures.saturating_add(1);
        if self.failures >= rules.failures_max && rules.ejection_time > 0 {
            let time = rules
                .ejection_time
                .saturating_mul(1 << self.ejections.min(DOUBLINGS_MAX));
            self.ejections = self.ejections.saturating_add(1);
            self.closed_until = now.saturating_add(time).min(LATEST);
            self.trusted_at = self.closed_until.saturating_add(rules.slow_start_time);
        }
    }

    /// Whether a request that began then says anything new. Those sent before an ejection was over do not: a hundred of
    /// them that fail together are one reason to eject, not a hundred.
    fn is_told_by(&self, began: u64) -> bool {
        self.closed_until <= began
    }

    /// What failures add to the load now.
    #[inline]
    pub(super) fn failures_left(&self, now: u64, rules: &Rules) -> u64 {
        match self.failure_load {
            0 => 0,
            load => rules
                .failure_half_life
                .left(load, now.saturating_sub(self.failed_at)),
        }
    }

    /// The part of its weight that the node can take now, of 256.
    #[inline]
    pub(super) fn trust(&self, now: u64, rules: &Rules) -> u64 {
        match self.trusted_at.saturating_sub(now) {
            0 => TRUSTED,
            missing => slow_start(missing, rules.slow_start_time),
        }
    }
}

#[cold]
fn slow_start(missing: u64, time: u64) -> u64 {
    // A 256th of the time, so that the result is below 256.
    let step = (time / TRUSTED).max(1);
    TRUSTED.saturating_sub(missing / step).max(NEWCOMER)
}
