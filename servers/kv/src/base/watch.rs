//! A node's monotonic clock and wall clock. A [`Watch`] is a stopwatch, and has nothing to do with
//! Redis's `WATCH`.
//!
//! Lease reads need a clock that never goes back and keeps running while the machine is suspended.
//! On Linux the time since boot is such a clock. `std::time::Instant` stops during suspend.
//!
//! A server reads no other clocks, so the simulation can replace them. `clippy.toml` enforces that.

use core::cell::Cell;
use core::sync::atomic::{AtomicI64, Ordering};
use core::time::Duration;
use std::time::{SystemTime, UNIX_EPOCH};

#[cfg(target_os = "linux")]
use rustix::time::ClockId;
/// The time of timers and timeouts. It is the standard library's, unless a test has paused tokio's.
pub use tokio::time::Instant;

/// A stopwatch on the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Watch {
    origin: Duration,
}

/// The wall clock offset that the fault injection test `kv storm` sets, in milliseconds.
static WALL_CLOCK_AHEAD: AtomicI64 = AtomicI64::new(0);

/// The wall clock's time since 1970, including any injected offset.
pub fn wall_clock() -> Duration {
    #[cfg(test)]
    if let Some(machine) = super::simulated::current() {
        return machine.wall_clock();
    }
    #[expect(clippy::disallowed_methods, reason = "this is the one wall clock")]
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    let time = time.unwrap_or_default();
    let ahead = WALL_CLOCK_AHEAD.load(Ordering::Relaxed);
    let offset = Duration::from_millis(ahead.unsigned_abs());
    if ahead < 0 {
        time.saturating_sub(offset)
    } else {
        time.saturating_add(offset)
    }
}

/// Sets this process's wall clock `millis` milliseconds ahead of the machine's.
pub fn set_wall_clock_ahead(millis: i64) {
    WALL_CLOCK_AHEAD.store(millis, Ordering::Relaxed);
}

/// Whether a [`Watch`] keeps running during suspend, as leases require.
pub const IS_FIT_FOR_LEASES: bool = cfg!(target_os = "linux");

#[cfg(target_os = "linux")]
fn read(clock: ClockId) -> Duration {
    let time = rustix::time::clock_gettime(clock);
    // The clock counts from boot, so neither part is negative.
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    Duration::new(seconds, u32::try_from(time.tv_nsec).unwrap_or(0))
}

#[cfg(target_os = "linux")]
fn system_uptime() -> Duration {
    read(ClockId::Boottime)
}

#[cfg(not(target_os = "linux"))]
fn system_uptime() -> Duration {
    static FIRST: std::sync::OnceLock<Instant> = std::sync::OnceLock::new();
    FIRST.get_or_init(Instant::now).elapsed()
}

fn monotonic_time() -> Duration {
    #[cfg(test)]
    if let Some(machine) = super::simulated::current() {
        return machine.uptime();
    }
    system_uptime()
}

impl Watch {
    /// Starts a watch at zero.
    pub fn start() -> Self {
        Self {
            origin: monotonic_time(),
        }
    }

    /// The time since the watch was started.
    pub fn elapsed(&self) -> Duration {
        monotonic_time().saturating_sub(self.origin)
    }

    /// The time since the watch was started, in the type that the consensus libraries take.
    pub fn now(&self) -> clocks::Instant {
        let micros = self.elapsed().as_micros();
        clocks::Instant::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }

    /// Converts `at`, a time on this watch, to the [`Instant`] that timers take. A time in
    /// the past becomes the present.
    pub fn when(&self, at: clocks::Instant) -> Instant {
        let micros = at.as_micros().saturating_sub(self.now().as_micros());
        Instant::now() + Duration::from_micros(micros)
    }

    /// Moves the start back, as if `by` more time had passed.
    #[cfg(test)]
    pub fn age(&mut self, by: Duration) {
        self.origin = self.origin.saturating_sub(by);
    }
}

/// A monotonic clock that NTP does not adjust, and that counts suspensions.
///
/// To correct the wall clock gradually, NTP also changes the rate of a [`Watch`], by up to a tenth.
#[derive(Debug, Default)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
pub(crate) struct SteadyClock {
    /// For how long the machine has been suspended.
    suspended: Cell<Duration>,
    /// When to measure that again. A suspension takes longer, and most readings need only one clock.
    next_check: Cell<Duration>,
}

impl SteadyClock {
    /// The time since some moment in the past.
    #[cfg(target_os = "linux")]
    pub(crate) fn now(&self) -> Duration {
        #[cfg(test)]
        if let Some(machine) = super::simulated::current() {
            return machine.uptime() + machine.steady_error.get();
        }
        let raw = read(ClockId::MonotonicRaw);
        if raw >= self.next_check.get() {
            self.next_check.set(raw + Duration::from_millis(1));
            // In this order, a pause between the readings can only make the difference too small.
            let suspended = read(ClockId::Boottime).saturating_sub(read(ClockId::Monotonic));
            self.suspended.update(|known| known.max(suspended));
        }
        raw + self.suspended.get()
    }

    /// The time since some moment in the past.
    #[cfg(not(target_os = "linux"))]
    pub(crate) fn now(&self) -> Duration {
        monotonic_time()
    }
}
