//! A moment and a few small numbers in one word, which an atomic step replaces as a whole.
//!
//! The upper 42 bits count ticks of 1,024 microseconds, which last for 142 years. Waiting times are rounded up, by two ticks at
//! most: what ends a little late is safe, what ends early is not.

use clocks::{Duration, Instant};

const TICK_BITS: u32 = 10;

/// The lower bits, which say something else.
pub(crate) const REST_BITS: u32 = 22;

const LAST: u64 = u64::MAX >> REST_BITS;

/// The tick in which a moment lies. It may be beyond the last one that a word can hold.
#[inline]
pub(crate) const fn tick(at: Instant) -> u64 {
    at.as_micros() >> TICK_BITS
}

/// A tick that begins when this time has passed, wherever in the tick `from` it was counted from. Always a later one.
#[cfg_attr(target_pointer_width = "32", inline(never))]
#[cfg_attr(not(target_pointer_width = "32"), inline)]
pub(crate) const fn after(from: u64, time: Duration) -> u64 {
    let tick = from + (time.as_micros() >> TICK_BITS) + 2;
    if tick < LAST { tick } else { LAST }
}

/// When a tick begins.
#[inline]
pub(crate) const fn begin(tick: u64) -> Instant {
    Instant::from_micros(tick << TICK_BITS)
}

/// `first`, doubled so many times, but not beyond `max`.
#[cfg_attr(target_pointer_width = "32", inline(never))]
pub(crate) fn doubled(first: Duration, times: u8, max: Duration) -> Duration {
    // A shift by a number that is not known takes a small processor more room.
    let mut time = first;
    for _ in 0..times {
        if time >= max {
            break;
        }
        time = time.saturating_add(time);
    }
    time.min(max)
}
