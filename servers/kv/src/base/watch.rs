//! A node's monotonic clock and wall clock.
//!
//! Lease reads need a clock that never goes back and keeps running while the machine is suspended.
//! On Linux the time since boot is such a clock. The standard library's stops during suspend.

use core::sync::atomic::{AtomicI64, Ordering};
use core::time::Duration;
use std::time::{Instant as Clock, SystemTime, UNIX_EPOCH};

use clocks::Instant;

/// Measures time since it was started.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    origin: Duration,
}

/// The wall clock offset that `kv storm` injects, in milliseconds.
static WALL_CLOCK_AHEAD: AtomicI64 = AtomicI64::new(0);

/// What the wall clock of this machine shows: the time since 1970.
pub fn wall_clock() -> Duration {
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    let time = time.unwrap_or_default();
    let ahead = WALL_CLOCK_AHEAD.load(Ordering::Relaxed);
    let by = Duration::from_millis(ahead.unsigned_abs());
    match ahead < 0 {
        true => time.saturating_sub(by),
        false => time.saturating_add(by),
    }
}

/// Sets this process's wall clock `millis` milliseconds ahead of the machine's.
pub fn set_wall_clock_ahead(millis: i64) {
    WALL_CLOCK_AHEAD.store(millis, Ordering::Relaxed);
}

/// Whether this clock is good enough for leases.
pub const IS_FIT_FOR_LEASES: bool = cfg!(target_os = "linux");

#[cfg(target_os = "linux")]
fn reading() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    // It counts from the machine's start: neither part is negative.
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
}

#[cfg(not(target_os = "linux"))]
fn reading() -> Duration {
    static FIRST: std::sync::OnceLock<Clock> = std::sync::OnceLock::new();
    FIRST.get_or_init(Clock::now).elapsed()
}

impl Watch {
    /// Starts it.
    pub fn start() -> Self {
        Self { origin: reading() }
    }

    /// How long it has run.
    pub fn elapsed(&self) -> Duration {
        reading().saturating_sub(self.origin)
    }

    /// The time since its start, as the Raft node wants it.
    pub fn now(&self) -> Instant {
        let micros = self.elapsed().as_micros();
        Instant::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// Converts `at` to the clock that timers use.
    pub fn when(&self, at: Instant) -> Clock {
        let micros = at.as_micros().saturating_sub(self.now().as_micros());
        Clock::now() + Duration::from_micros(micros)
    }

    /// Moves its start back by `by`.
    #[cfg(test)]
    pub fn age(&mut self, by: Duration) {
        self.origin = self.origin.saturating_sub(by);
    }
}
