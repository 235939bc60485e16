//! The atomic clocks, compared with the non-atomic ones and used from many threads.

use std::collections::HashSet;
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use clocks::atomic::{AtomicHlc, AtomicLamport, Refused, Storage, Word64, Words32};
use clocks::hybrid::{self, Limits, Time};
use clocks::{Duration, WallTime, lamport};
use proptest::prelude::*;

const LIMITS: Limits = Limits {
    accept_ahead: Duration::from_micros(20),
    mint_ahead: Duration::from_micros(10),
};

#[derive(Clone, Copy, Debug)]
enum Call {
    Tick { now: u64 },
    Observe { now: u64, remote: u64 },
    Run { now: u64, count: NonZeroU32 },
}

/// Calls near a time at which the upper half of the timestamp changes. A few are too far ahead.
fn calls() -> impl Strategy<Value = Vec<Call>> {
    let micros = || (1 << 28) - 20..(1 << 28) + 20_u64;
    let call = prop_oneof![
        micros().prop_map(|now| Call::Tick { now }),
        (micros(), micros(), 0..16_u64).prop_map(|(now, remote, logical)| Call::Observe {
            now,
            remote: remote << 4 | logical,
        }),
        (micros(), 1..200_u32).prop_map(|(now, count)| Call::Run {
            now,
            count: NonZeroU32::new(count).unwrap(),
        }),
    ];
    prop::collection::vec(call, 1..60)
}

/// Checks that both clocks return the same result and have the same state after each call.
fn check_hlc_matches_plain<S: Storage>(start: u64, calls: &[Call]) {
    let start = Time::from_bits(start);
    let mut plain = hybrid::Clock::<4>::restore(LIMITS, start);
    let shared = AtomicHlc::<4, S>::new(LIMITS);
    shared.resume_after(start).unwrap();
    for &call in calls {
        match call {
            Call::Tick { now } => {
                let now = WallTime::from_micros(now);
                assert_eq!(shared.tick(now), plain.tick(now).map_err(Refused::Clock));
            }
            Call::Observe { now, remote } => {
                let (now, remote) = (WallTime::from_micros(now), Time::from_bits(remote));
                let expected = plain.observe(now, remote).map_err(Refused::Clock);
                assert_eq!(shared.observe(now, remote), expected);
            }
            Call::Run { now, count } => {
                let now = WallTime::from_micros(now);
                let expected = plain.tick_run(now, count).map_err(Refused::Clock);
                assert_eq!(shared.tick_run(now, count), expected);
            }
        }
        assert_eq!(shared.last(), Ok(plain.last()));
    }
}

/// `None` is a tick, and `Some` observes that counter.
fn check_lamport_matches_plain<S: Storage>(start: u64, calls: &[Option<u64>]) {
    let mut plain = lamport::Clock::restore(100, start);
    let shared = AtomicLamport::<S>::new(100);
    shared.resume_after(start).unwrap();
    for &call in calls {
        match call {
            None => assert_eq!(shared.tick(), plain.tick().map_err(Refused::Clock)),
            Some(remote) => {
                let expected = plain.observe(remote).map_err(Refused::Clock);
                assert_eq!(shared.observe(remote), expected);
            }
        }
        assert_eq!(shared.last(), Ok(plain.last()));
    }
}

proptest! {
    #[test]
    fn atomic_hlc_matches_the_plain_clock(
        start in prop_oneof![Just(0), (1_u64 << 32) - 99..1 << 32, Just(u64::MAX)],
        calls in calls(),
    ) {
        check_hlc_matches_plain::<Word64>(start, &calls);
        check_hlc_matches_plain::<Words32>(start, &calls);
    }

    #[test]
    fn atomic_lamport_matches_the_plain_clock(
        is_near_the_end: bool,
        calls in prop::collection::vec(prop::option::of(0..250_u64), 1..60),
    ) {
        let start = if is_near_the_end { u64::MAX - 200 } else { u64::from(u32::MAX) - 100 };
        let calls: Vec<_> = calls.into_iter().map(|call| call.map(|by| start.saturating_add(by))).collect();
        check_lamport_matches_plain::<Word64>(start, &calls);
        check_lamport_matches_plain::<Words32>(start, &calls);
    }
}

#[test]
fn resuming_from_an_older_counter_does_not_go_back() {
    let clock: AtomicLamport = AtomicLamport::new(1);
    clock.resume_after(9).unwrap();
    clock.resume_after(5).unwrap();
    assert_eq!(clock.tick(), Ok(10));
}

const THREADS: usize = 4;
const ROUNDS: u64 = 5_000;

/// Checks that each counter is issued exactly once, and that each thread's counters increase.
fn check_lamport_threads<S: Storage + Sync>() {
    // Start so that the upper half changes during the run.
    let all = THREADS as u64 * ROUNDS;
    let start = u64::from(u32::MAX) - all / 2;
    let clock = AtomicLamport::<S>::new(1);
    clock.resume_after(start).unwrap();
    let take = || -> Vec<u64> { (0..ROUNDS).map(|_| clock.tick().unwrap()).collect() };
    let mut numbers: Vec<u64> = thread::scope(|scope| {
        let threads = [(); THREADS].map(|()| scope.spawn(take));
        let taken = threads.map(|thread| thread.join().unwrap());
        assert!(taken.iter().all(|numbers| numbers.is_sorted()));
        taken.concat()
    });
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(start + 1..=start + all));
}

/// Threads with different physical clocks issue timestamps and observe each other's.
fn check_hlc_threads<S: Storage + Sync>() {
    let wide = Duration::from_secs(1_000);
    let clock = AtomicHlc::<12, S>::new(Limits {
        accept_ahead: wide,
        mint_ahead: wide,
    });
    let message = AtomicU64::new(0);
    let work = |speed: u64| {
        let mut times = Vec::new();
        for round in 0..ROUNDS {
            let now = WallTime::from_micros((1 << 20) - ROUNDS / 2 + round * speed);
            let received = Time::from_bits(message.load(Ordering::Relaxed));
            let time = if round % 2 == 0 {
                clock.tick(now).unwrap()
            } else {
                clock.observe(now, received).unwrap()
            };
            assert!(time > received && time.wall() >= now);
            assert!(times.last().is_none_or(|before| *before < time));
            message.store(time.bits(), Ordering::Relaxed);
            times.push(time);
        }
        times
    };
    let times = thread::scope(|scope| {
        let threads = [1, 2, 3, 4].map(|speed| scope.spawn(move || work(speed)));
        threads.map(|thread| thread.join().unwrap()).concat()
    });
    let unique: HashSet<_> = times.iter().collect();
    assert_eq!(unique.len(), times.len());
    assert_eq!(clock.last().unwrap(), times.into_iter().max().unwrap());
}

#[test]
fn threads_get_no_stamp_twice() {
    check_lamport_threads::<Word64>();
    check_lamport_threads::<Words32>();
    check_hlc_threads::<Word64>();
    check_hlc_threads::<Words32>();
}

#[test]
fn sizes_are_as_documented() {
    assert_eq!(size_of::<AtomicLamport<Word64>>(), 8 + 8);
    assert_eq!(size_of::<AtomicHlc<12, Word64>>(), 8 + 16);
    // Rounded up to the alignment of the limits.
    assert_eq!(size_of::<AtomicLamport<Words32>>(), 132 + 8 + 4);
    assert_eq!(size_of::<AtomicHlc<12, Words32>>(), 132 + 16 + 4);
}
