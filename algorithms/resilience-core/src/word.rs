//! Helpers for packing a time and a few small counters into one `u64`, a *word*, which can be
//! replaced atomically. The circuit breaker and each slot of the bulkhead are such a word.
//!
//! The upper 42 bits count ticks of 1,024 microseconds, a range of 142 years. Waits are rounded up
//! by at most two ticks, because ending late is safe and ending early is not.

use clocks::{Duration, Instant};

/// Log2 of a tick's length in microseconds.
const TICK_BITS: u32 = 10;

/// The number of low bits that are left for counters.
pub(crate) const REST_BITS: u32 = 22;

/// The last tick that a word can hold.
const LAST_TICK: u64 = u64::MAX >> REST_BITS;

/// The tick that contains `at`. It may exceed the last tick that a word can hold.
#[inline]
pub(crate) const fn tick(at: Instant) -> u64 {
    at.as_micros() >> TICK_BITS
}

/// The tick at which a wait of `time` ends, if it begins anywhere in the tick `from`. The result is
/// rounded up, and saturates at the last tick.
#[cfg_attr(target_pointer_width = "32", inline(never))]
#[cfg_attr(not(target_pointer_width = "32"), inline)]
pub(crate) const fn after(from: u64, time: Duration) -> u64 {
    // One extra tick covers the rest of `from`, and one the rounding of `time`.
    let tick = from + (time.as_micros() >> TICK_BITS) + 2;
    if tick < LAST_TICK { tick } else { LAST_TICK }
}

/// The start of a tick.
#[inline]
pub(crate) const fn start_of(tick: u64) -> Instant {
    Instant::from_micros(tick << TICK_BITS)
}

/// Exponential backoff: `first`, doubled `times` times and capped at `max`.
#[cfg_attr(target_pointer_width = "32", inline(never))]
pub(crate) fn doubled(first: Duration, times: u8, max: Duration) -> Duration {
    // A variable shift would take more flash on small targets.
    let mut time = first;
    for _ in 0..times {
        if time >= max {
            break;
        }
        time = time.saturating_add(time);
    }
    time.min(max)
}
