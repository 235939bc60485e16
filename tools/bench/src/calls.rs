//! The calls suite: the cost of checking a circuit breaker and a rate limiter, and of recording a
//! call's outcome.

use core::hint::black_box;
use core::num::NonZeroU32;
use std::time::Duration as StdDuration;

use clocks::{Duration, Instant};
use failsafe::CircuitBreaker;
use governor::clock::FakeRelativeClock;
use governor::{Quota, RateLimiter};
use resilience_core::atomic::{AtomicBreaker, AtomicBucket};
use resilience_core::{Breaker, Bucket, Rate, breaker};

use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::{load, looped};
use crate::suite::{Cell, Group, Shape};

const BREAKER: Group = Group {
    name: "calls-breaker",
    title: "A closed circuit breaker: one check and one success",
    operation: "call",
    shape: Shape::Single,
    contenders: &[BREAKERS],
};

const LIMIT: Group = Group {
    name: "calls-rate",
    title: "A rate limiter that grants every second request",
    operation: "question",
    shape: Shape::Single,
    contenders: &[LIMITS],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 2] = [&BREAKER, &LIMIT];

/// What is measured, in this order.
pub(crate) fn plan(_: bool) -> Vec<Cell> {
    GROUPS.map(|group| (group, load(1))).into()
}

const RULES: breaker::Rules = breaker::Rules::DEFAULT;

/// A question comes every microsecond, a token every two.
const RATE: Rate = Rate::every(Duration::from_micros(2), 1);

const BREAKERS: &[Registered] = &[
    Registered::alone("a flag and a counter", Side::Floor, |load| {
        ask(load, (false, 0_u32), |(is_open, failures), _| {
            let passes = !*is_open;
            *failures = failures.saturating_sub(1);
            passes
        })
    }),
    Registered::alone("resilience-core, Breaker", Side::Ours, |load| {
        ask(load, Breaker::new(), |breaker, now| {
            let permit = breaker.admit(now, &RULES);
            permit.is_ok_and(|permit| {
                breaker.handle_success(now, permit, &RULES);
                true
            })
        })
    }),
    Registered::alone("resilience-core, AtomicBreaker", Side::Ours, |load| {
        ask(
            load,
            AtomicBreaker::new(),
            |breaker: &mut AtomicBreaker, now| {
                let permit = breaker.admit(now, &RULES);
                permit.is_ok_and(|permit| {
                    breaker.handle_success(now, permit, &RULES);
                    true
                })
            },
        )
    }),
    Registered::alone("failsafe 1.3", Side::Peer, |load| {
        ask(load, failsafe::Config::new().build(), |breaker, _| {
            breaker.call(|| Ok::<_, ()>(())).is_ok()
        })
    }),
];

const LIMITS: &[Registered] = &[
    Registered::alone("bare arithmetic", Side::Floor, |load| {
        limit(load, 0_u64, |full_at, now| {
            let booked = (*full_at).max(now.as_micros()) + 2;
            let is_there = booked <= now.as_micros() + 2;
            *full_at = if is_there { booked } else { *full_at };
            is_there
        })
    }),
    Registered::alone("resilience-core, Bucket", Side::Ours, |load| {
        limit(load, Bucket::new(), |bucket, now| {
            bucket.take(now, 1, &RATE).is_ok()
        })
    }),
    Registered::alone("resilience-core, AtomicBucket", Side::Ours, |load| {
        limit(
            load,
            AtomicBucket::new(),
            |bucket: &mut AtomicBucket, now| bucket.take(now, 1, &RATE).is_ok(),
        )
    }),
    Registered::alone("governor 0.10, clock passed in", Side::Peer, |load| {
        let clock = FakeRelativeClock::default();
        let quota = Quota::with_period(StdDuration::from_micros(2)).expect("a period");
        let quota = quota.allow_burst(NonZeroU32::MIN);
        let limiter = RateLimiter::direct_with_clock(quota, clock.clone());
        limit(load, (limiter, clock), |(limiter, clock), _| {
            clock.advance(StdDuration::from_micros(1));
            limiter.check().is_ok()
        })
    }),
];

/// A breaker that lets every call pass.
fn ask<B: 'static>(
    load: Load,
    breaker: B,
    call: impl Fn(&mut B, Instant) -> bool + 'static,
) -> Box<dyn Contender> {
    let step = move |(breaker, passed): &mut (B, u64), operation| {
        let now = Instant::from_micros(black_box(operation));
        *passed += u64::from(call(breaker, now));
    };
    looped(load, (breaker, 0), step, |(_, passed), calls| {
        *passed == calls
    })
}

/// A limit that grants every second question.
fn limit<B: 'static>(
    load: Load,
    limit: B,
    take: impl Fn(&mut B, Instant) -> bool + 'static,
) -> Box<dyn Contender> {
    let step = move |(limit, granted): &mut (B, u64), operation| {
        let now = Instant::from_micros(black_box(operation));
        *granted += u64::from(take(limit, now));
    };
    looped(load, (limit, 0), step, |(_, granted), questions| {
        granted.abs_diff(questions / 2) <= 1
    })
}
