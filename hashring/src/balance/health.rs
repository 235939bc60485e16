//! Passive health tracking: ejection, slow start and the penalty for failures.
//!
//! The balancer keeps a [`Health`] for each node, and updates it with the outcome of each request.
//! It sends no probes. A failure adds a decaying *penalty* to the node's load. Several failures in
//! a row *eject* the node, which then gets no requests for a while. In a *slow start*, the capacity
//! of a new or returning node ramps up. Separately, the caller can *suspend* a node for any length
//! of time.

use core::time::Duration;

use super::decay::{HalfLife, nanos};

/// The load of one request in flight. It is more than 1 so that a decaying failure penalty can be a
/// fraction of a request.
pub(super) const LOAD_PER_REQUEST: u64 = 256;

/// A node's full capacity per unit of weight. During a slow start it has a fraction of this.
const FULL_CAPACITY: u64 = 256;

/// The capacity at the beginning of a slow start: a tenth of `FULL_CAPACITY`.
const INITIAL_CAPACITY: u64 = 26;

/// The ejection time doubles at most this often, to 256 times its initial value.
const DOUBLINGS_MAX: u32 = 8;

/// The `unavailable_until` of a node that the caller has suspended.
const SUSPENDED: u64 = u64::MAX;

/// The maximum time. It is below `SUSPENDED`, so a suspended node never becomes available by
/// waiting.
pub(super) const TIME_MAX: u64 = SUSPENDED - 1;

/// The health settings of a [`Balancer`](super::Balancer): failure penalty, ejection and slow
/// start.
///
/// The defaults suit requests that take milliseconds. A time of zero disables its mechanism.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Caution {
    /// The half-life of the failure penalty, 1 s by default. A failed request adds the load of one
    /// request in flight, which then decays.
    ///
    /// Otherwise a node that fails fast would have nothing in flight, and would look like the least
    /// loaded one.
    pub failure_half_life: Duration,
    /// The number of consecutive failures after which a node is ejected for a while. The default is
    /// 5.
    pub failures_max: u32,
    /// The duration of the first ejection. The default is 1 s. It doubles with each further
    /// ejection without a success in between, up to 256 times this value.
    pub ejection_time: Duration,
    /// The time in which a new or returning node ramps up from a tenth to its full share. The
    /// default is zero. Set it for nodes that have to warm up a cache or a JIT compiler.
    pub slow_start_time: Duration,
}

impl Caution {
    /// No failure penalty, no ejection and no slow start.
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

/// A [`Caution`], converted to internal units. All times are in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct HealthConfig {
    failure_half_life: HalfLife,
    /// The load that one failure adds to a node's penalty.
    failure_load: u64,
    failures_max: u32,
    ejection_time: u64,
    slow_start_time: u64,
}

impl HealthConfig {
    pub(super) const fn new(caution: Caution) -> Self {
        Self {
            failure_half_life: HalfLife::new(caution.failure_half_life),
            failure_load: if caution.failure_half_life.is_zero() {
                0
            } else {
                LOAD_PER_REQUEST
            },
            failures_max: caution.failures_max,
            ejection_time: nanos(caution.ejection_time),
            slow_start_time: nanos(caution.slow_start_time),
        }
    }
}

/// The health of a node. All times are in nanoseconds.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Health {
    /// The node gets no requests before this time.
    unavailable_until: u64,
    /// The end of the slow start.
    slow_start_end: u64,
    /// The failure penalty as of the last failure.
    failure_load: u64,
    /// The time of the last failure, from which the penalty decays.
    failed_at: u64,
    /// The failures since the last success.
    failures: u32,
    /// The ejections since the last success.
    ejections: u32,
}

impl Health {
    /// The state of a node that is added or resumed at `now`, without any history.
    pub(super) fn new(now: u64, config: &HealthConfig) -> Self {
        Self {
            unavailable_until: now,
            slow_start_end: now.saturating_add(config.slow_start_time),
            failure_load: 0,
            failed_at: 0,
            failures: 0,
            ejections: 0,
        }
    }

    /// Discards all state that was timed by a clock that turned out to be wrong. A suspension
    /// stays.
    pub(super) fn reset_times(&mut self) {
        if !self.is_suspended() {
            self.unavailable_until = 0;
        }
        self.slow_start_end = 0;
        self.failure_load = 0;
    }

    pub(super) fn suspend(&mut self) {
        self.unavailable_until = SUSPENDED;
    }

    pub(super) fn is_suspended(&self) -> bool {
        self.unavailable_until == SUSPENDED
    }

    /// Whether the node is neither ejected nor suspended at `time`.
    #[inline]
    pub(super) fn is_available(&self, time: u64) -> bool {
        self.unavailable_until <= time
    }

    /// Records the success of a request that began at `started_at`, which ends a run of failures.
    pub(super) fn on_success(&mut self, started_at: u64) {
        if self.counts_outcome(started_at) {
            self.failures = 0;
            self.ejections = 0;
        }
    }

    /// Records the failure of a request that began at `started_at`, and ejects the node if it has
    /// failed too often in a row.
    pub(super) fn on_failure(&mut self, started_at: u64, now: u64, config: &HealthConfig) {
        // Every failure adds to the penalty, even one that does not count towards ejection.
        self.failure_load = self
            .failure_penalty(now, config)
            .saturating_add(config.failure_load);
        self.failed_at = now;
        if !self.counts_outcome(started_at) {
            return;
        }

        // Only a success resets the count, so a node that returns from an ejection is ejected again
        // by its first failure.
        self.failures = self.failures.saturating_add(1);
        if self.failures >= config.failures_max && config.ejection_time > 0 {
            let time = config
                .ejection_time
                .saturating_mul(1 << self.ejections.min(DOUBLINGS_MAX));
            self.ejections = self.ejections.saturating_add(1);
            // The cap keeps a very long ejection from being mistaken for a suspension.
            self.unavailable_until = now.saturating_add(time).min(TIME_MAX);
            self.slow_start_end = self
                .unavailable_until
                .saturating_add(config.slow_start_time);
        }
    }

    /// Whether the outcome of a request counts towards ejection. It does not if the request started
    /// before the last ejection ended. So a hundred requests that fail together cause only one
    /// ejection.
    fn counts_outcome(&self, started_at: u64) -> bool {
        self.unavailable_until <= started_at
    }

    /// The failure penalty, decayed to `now`.
    #[inline]
    pub(super) fn failure_penalty(&self, now: u64, config: &HealthConfig) -> u64 {
        match self.failure_load {
            0 => 0,
            load => config
                .failure_half_life
                .decay(load, now.saturating_sub(self.failed_at)),
        }
    }

    /// The fraction of its weight that the node can take now, in units of 1/256.
    #[inline]
    pub(super) fn capacity_fraction(&self, now: u64, config: &HealthConfig) -> u64 {
        match self.slow_start_end.saturating_sub(now) {
            0 => FULL_CAPACITY,
            remaining => slow_start_capacity(remaining, config.slow_start_time),
        }
    }
}

/// Returns the capacity, in units of 1/256, when `remaining` nanoseconds are left of a slow start
/// that lasts `time`.
#[cold]
fn slow_start_capacity(remaining: u64, time: u64) -> u64 {
    // Divide the slow start into 256 steps, and subtract one unit for each step that is left.
    let step = (time / FULL_CAPACITY).max(1);
    FULL_CAPACITY
        .saturating_sub(remaining / step)
        .max(INITIAL_CAPACITY)
}
