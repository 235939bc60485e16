//! The atomic bucket and breaker under every interleaving and every ordering that the memory model
//! allows.
//!
//! `cargo xtask loom` runs it.
//!
//! The clock is part of the model: a word that threads advance and read with relaxed ordering, so
//! `now` is sometimes stale or goes back. A limiter that trusts such a clock grants far too much,
//! which a model with a fixed clock would never show.
#![cfg(quorate_loom)]

use clocks::atomic::{Storage, Word64, Words32};
use loom::sync::Arc;
use loom::sync::atomic::{AtomicU64, Ordering};
use loom::thread;
use resilience_core::atomic::{AtomicBreaker, AtomicBucket, AtomicSteadyClock};
use resilience_core::breaker::Rules;
use resilience_core::{Duration, Instant, Rate};

const INTERVAL: u64 = 10;
const BURST: u64 = 2;
const RATE: Rate = Rate::every(Duration::from_micros(INTERVAL), BURST as u32);

fn explore(model: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(3);
    builder.check(model);
}

trait Shared: Storage + Send + Sync + 'static {}

impl<S: Storage + Send + Sync + 'static> Shared for S {}

/// A clock that advances on every read.
struct Clock(AtomicU64);

impl Clock {
    fn new() -> Self {
        Self(AtomicU64::new(0))
    }

    fn pass(&self, micros: u64) -> Instant {
        let now = self.0.load(Ordering::Relaxed);
        self.0.store(now + micros, Ordering::Relaxed);
        Instant::from_micros(now + micros)
    }
}

/// Two threads take all the tokens that they can. The total must be within the limit for the
/// elapsed time.
fn race<B: Send + Sync + 'static>(bucket: B, take: fn(&B, Instant) -> bool) {
    let world = Arc::new((bucket, Clock::new()));
    let there = thread::spawn({
        let world = world.clone();
        move || {
            [0, INTERVAL].map(|pause| {
                let now = world.1.pass(pause);
                take(&world.0, now)
            })
        }
    });
    let here = [0, 0].map(|pause| {
        let now = world.1.pass(pause);
        take(&world.0, now)
    });
    let there = there.join().expect("takes");
    let granted = [here, there].concat().into_iter().filter(|it| *it);
    let granted = granted.count() as u64;
    assert!(granted <= BURST + 1, "more than the rate allows");
    assert!(granted >= BURST, "less than the burst");
}

#[test]
fn threads_never_exceed_the_rate() {
    fn model<S: Shared>() {
        race(AtomicBucket::<S>::new(), |bucket, now| {
            bucket.take(now, 1, &RATE).is_ok()
        });
    }
    explore(model::<Word64>);
    explore(model::<Words32>);
}

/// The same algorithm with a separate load and store. Loom must find the race, or the other tests
/// prove nothing.
#[test]
#[should_panic(expected = "more than the rate allows")]
fn a_bucket_in_two_steps_is_refuted() {
    explore(|| {
        race(AtomicU64::new(0), |full_at, now| {
            let booked = full_at.load(Ordering::Acquire).max(now.as_micros()) + INTERVAL;
            let is_there = booked <= now.as_micros() + BURST * INTERVAL;
            if is_there {
                full_at.store(booked, Ordering::Release);
            }
            is_there
        });
    });
}

const RULES: Rules = Rules {
    failures: 1,
    successes: 1,
    open_min: Duration::from_millis(10),
    open_max: Duration::from_millis(10),
    probe_time: Duration::from_millis(10),
    probes: 1,
};

const fn ms(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

#[test]
fn only_one_thread_gets_the_probe() {
    fn model<S: Shared>() {
        let breaker = Arc::new(AtomicBreaker::<S>::new());
        breaker.trip(ms(0), &RULES);
        let clock = Arc::new(Clock::new());
        clock.pass(20_000);
        let ask = |breaker: &AtomicBreaker<S>, clock: &Clock| breaker.admit(clock.pass(1), &RULES);
        let there = thread::spawn({
            let (breaker, clock) = (breaker.clone(), clock.clone());
            move || ask(&breaker, &clock).is_ok()
        });
        let here = ask(&breaker, &clock).is_ok();
        assert!(here != there.join().expect("asks"), "one probe");
        // The probe never reports, so another is admitted later.
        assert!(breaker.is_open(ms(25), &RULES) && !breaker.is_open(ms(60), &RULES));
    }
    explore(model::<Word64>);
    explore(model::<Words32>);
}

#[test]
fn what_a_late_thread_reports_changes_no_later_period() {
    fn model<S: Shared>() {
        let breaker = Arc::new(AtomicBreaker::<S>::new());
        let slow = breaker.admit(ms(0), &RULES).expect("it is closed");
        let late = thread::spawn({
            let breaker = breaker.clone();
            move || breaker.handle_failure(ms(0), slow, &RULES)
        });
        breaker.trip(ms(0), &RULES);
        let probe = breaker.admit(ms(20), &RULES).expect("it is time");
        breaker.handle_success(ms(21), probe, &RULES);
        late.join().expect("reports");
        assert!(!breaker.is_open(ms(21), &RULES), "it is closed for good");
    }
    explore(model::<Word64>);
    explore(model::<Words32>);
}

const DAY: u64 = 86_400_000;

/// Applied twice, a correction would move steady time ahead by another day.
#[test]
fn threads_that_see_the_same_correction_apply_it_once() {
    fn model<S: Shared>() {
        let clock = Arc::new(AtomicSteadyClock::<S>::new());
        clock.observe(ms(DAY));
        clock.observe(ms(1));
        let there = thread::spawn({
            let clock = clock.clone();
            move || clock.observe(ms(2))
        });
        let times = [clock.observe(ms(3)), there.join().expect("observes")];
        assert!(times.iter().all(|it| (ms(DAY)..=ms(DAY + 1)).contains(it)));
        let later = clock.observe(ms(103));
        assert!(
            (ms(DAY + 100)..=ms(DAY + 101)).contains(&later),
            "{later:?}"
        );
    }
    explore(model::<Word64>);
    explore(model::<Words32>);
}

/// One thread passes in a wrong reading while another one goes on with right ones.
#[test]
fn steady_time_runs_again_wherever_the_wrong_reading_falls() {
    for wrong in [ms(DAY), Instant::MAX] {
        explore(move || {
            let clock = Arc::new(AtomicSteadyClock::<Word64>::new());
            let there = thread::spawn({
                let clock = clock.clone();
                move || clock.observe(wrong)
            });
            let here = [1, 2].map(|reading| clock.observe(ms(reading)));
            let there = there.join().expect("observes");
            let later = [3, 4, 104].map(|reading| clock.observe(ms(reading)));
            assert!([&here[..], &later].concat().is_sorted() && there <= later[0]);
            assert_eq!(
                later[2].saturating_since(later[1]),
                Duration::from_millis(100)
            );
        });
    }
}

#[test]
fn token_that_is_taken_during_a_change_of_rate_is_not_lost() {
    fn model<S: Shared>() {
        const WIDER: Rate = Rate::every(Duration::from_micros(INTERVAL), 3);
        let bucket = Arc::new(AtomicBucket::<S>::new());
        bucket.take(ms(0), 1, &RATE).expect("it is full");
        let there = thread::spawn({
            let bucket = bucket.clone();
            move || bucket.take(ms(0), 1, &RATE)
        });
        assert_eq!(bucket.change_rate(ms(0), &RATE, &WIDER), Ok(()));
        assert_eq!(there.join().expect("takes"), Ok(()));
        assert!(bucket.take(ms(0), 2, &WIDER).is_err());
    }
    explore(model::<Word64>);
    explore(model::<Words32>);
}
