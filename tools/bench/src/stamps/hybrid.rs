//! Hybrid logical clocks: the bare arithmetic, our unshared and shared clocks, and another
//! library's.

use core::hint::black_box;
use core::sync::atomic::{AtomicU64, Ordering};
use core::time::Duration as StdDuration;

use clocks::atomic::{AtomicHlc, Storage, Word64, Words32};
use clocks::hybrid::{Clock, Limits, Time};
use clocks::{Duration, WallTime};

use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::looped;

/// Some microseconds in 2026.
const START: u64 = 1_790_000_000_000_000;
/// Stamps within each microsecond, so that both parts of a stamp have work.
const STAMPS_PER_MICRO: u64 = 4;
const LOGICAL: u32 = 12;

const LIMITS: Limits = Limits {
    accept_ahead: Duration::from_millis(500),
    mint_ahead: Duration::from_secs(1),
};

/// Who mints stamps.
pub(super) const TICKS: &[Registered] = &[
    Registered::alone("bare arithmetic", Side::Floor, tick_bare),
    Registered::alone("clocks, hybrid::Clock", Side::Ours, tick_ours),
    Registered::alone("clocks, AtomicHlc", Side::Ours, |load| {
        tick_shared(load, AtomicHlc::<LOGICAL, Word64>::new(LIMITS))
    }),
    Registered::alone("clocks, AtomicHlc of 32-bit words", Side::Ours, |load| {
        tick_shared(load, AtomicHlc::<LOGICAL, Words32>::new(LIMITS))
    }),
    Registered::alone("uhlc 0.9, clock passed in", Side::Peer, tick_uhlc),
];

/// Who observes them.
pub(super) const OBSERVATIONS: &[Registered] = &[
    Registered::alone("bare arithmetic", Side::Floor, observe_bare),
    Registered::alone("clocks, hybrid::Clock", Side::Ours, observe_ours),
    Registered::alone("uhlc 0.9, clock passed in", Side::Peer, observe_uhlc),
];

/// What the physical clock shows at an operation.
fn now(operation: u64) -> u64 {
    START + operation / STAMPS_PER_MICRO
}

/// The stamp that another clock, a few microseconds ahead of ours at times, sends with an operation.
fn remote(operation: u64) -> u64 {
    (now(operation) + operation % 8) << LOGICAL
}

/// No limits, no layout to check: the larger of two numbers, and one more.
fn tick_bare(load: Load) -> Box<dyn Contender> {
    looped(
        load,
        0,
        |last: &mut u64, operation| {
            *last = black_box((*last + 1).max(now(operation) << LOGICAL));
        },
        |last, operations| *last == expected_tick(operations),
    )
}

/// In each microsecond the first stamp takes its time and the others count on.
fn expected_tick(operations: u64) -> u64 {
    let last = operations - 1;
    (now(last) << LOGICAL) + last % STAMPS_PER_MICRO
}

fn tick_ours(load: Load) -> Box<dyn Contender> {
    looped(
        load,
        Clock::<LOGICAL>::new(LIMITS),
        |clock, operation| {
            let stamp = clock.tick(WallTime::from_micros(now(operation)));
            black_box(stamp.expect("within the limits"));
        },
        |clock, operations| clock.last().bits() == expected_tick(operations),
    )
}

fn tick_shared<S: Storage + 'static>(
    load: Load,
    clock: AtomicHlc<LOGICAL, S>,
) -> Box<dyn Contender> {
    looped(
        load,
        clock,
        |clock, operation| {
            let stamp = clock.tick(WallTime::from_micros(now(operation)));
            black_box(stamp.expect("within the limits, and alone"));
        },
        |clock, operations| clock.last().map(Time::bits) == Ok(expected_tick(operations)),
    )
}

fn observe_bare(load: Load) -> Box<dyn Contender> {
    looped(
        load,
        0,
        |last: &mut u64, operation| {
            let known = (*last).max(remote(operation));
            *last = black_box((known + 1).max(now(operation) << LOGICAL));
        },
        |last, operations| *last >= remote(operations - 1),
    )
}

fn observe_ours(load: Load) -> Box<dyn Contender> {
    looped(
        load,
        Clock::<LOGICAL>::new(LIMITS),
        |clock, operation| {
            let remote = Time::from_bits(remote(operation));
            let stamp = clock.observe(WallTime::from_micros(now(operation)), remote);
            black_box(stamp.expect("within the limits"));
        },
        |clock, operations| clock.last().bits() >= remote(operations - 1),
    )
}

/// The peer asks a function without arguments for the time: it gets what is here.
static PEER_NOW: AtomicU64 = AtomicU64::new(0);

/// In units of 2^-32 seconds, of which a microsecond has about 2^12.
fn set_peer_now(micros: u64) {
    PEER_NOW.store(micros << 12, Ordering::Relaxed);
}

fn peer() -> uhlc::HLC {
    uhlc::HLCBuilder::new()
        .with_clock(|| uhlc::NTP64(PEER_NOW.load(Ordering::Relaxed)))
        .with_max_delta(StdDuration::from_secs(1))
        .build()
}

fn tick_uhlc(load: Load) -> Box<dyn Contender> {
    looped(
        load,
        (peer(), 0),
        |(clock, last), operation| {
            set_peer_now(now(operation));
            *last = black_box(clock.new_timestamp()).get_time().as_u64();
        },
        |(_, last), operations| *last > 0 && operations > 0,
    )
}

fn observe_uhlc(load: Load) -> Box<dyn Contender> {
    let sender = *peer().get_id();
    looped(
        load,
        (peer(), 0),
        move |(clock, last), operation| {
            set_peer_now(now(operation));
            let time = uhlc::NTP64((now(operation) + operation % 8) << 12);
            let remote = uhlc::Timestamp::new(time, sender);
            let observed = clock.update_with_timestamp(&remote);
            observed.expect("within the limits");
            *last = black_box(clock.new_timestamp()).get_time().as_u64();
        },
        |(_, last), operations| *last > 0 && operations > 0,
    )
}
