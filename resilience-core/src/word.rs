//! Packs a time and a few small counters into one word, which can be replaced atomically.
//!
//! The upper 42 bits count ticks of 1,024 microseconds, a range of 142 years. Waits are rounded up
//! by at most two ticks, because ending late is safe and ending early is not.

use clocks::{Duration, Instant};

const TICK_BITS: u32 = 10;

/// The number of low bits that are left for counters.
pub(crate) const REST_BITS: u32 = 22;

const LAST: u64 = u64::MAX >> REST_BITS;

/// The tick that contains `at`. It may exceed the last tick that a word can hold.
#[inline]
pub(crate) const fn tick(at: Instant) -> u64 {
    at.as_micros() >> TICK_BITS
}

/// A tick after `from` that starts at least `time` after any instant in `from`.
#[cfg_attr(target_pointer_width = "32", inline(never))]
#[cfg_attr(not(target_pointer_width = "32"), inline)]
pub(crate) const fn after(from: u64, time: Duration) -> u64 {
    let tick = from + (time.as_micros() >> TICK_BITS) + 2;
    if tick < LAST { tick } else { LAST }
}

/// The start of a tick.
#[inline]
pub(crate) const fn begin(tick: u64) -> Instant {
    Instant::from_micros(tick << TICK_BITS)
}

/// `first`, doubled `times` times and capped at `max`.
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
