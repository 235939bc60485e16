//! Every machine after one clock reading far in the future.

use proptest::prelude::*;
use resilience_core::client::{Client, NoAnswer, Rules};
use resilience_core::health::Liveness;
use resilience_core::{Breaker, Bucket, Bulkhead, Deadline, Duration, Instant, Rate, SteadyClock};

use crate::client::RULES;
use crate::health::Task;
use crate::{at, ms};

const WRONG: [Instant; 3] = [at(86_400_000), at(1 << 41), Instant::MAX];

#[test]
fn machines_on_a_steady_clock_recover_from_a_reading_far_ahead() {
    let rate = Rate::every(ms(100), 1);
    for wrong in WRONG {
        let mut clock = SteadyClock::new();
        let (mut bucket, mut breaker) = (Bucket::new(), Breaker::new());
        let (mut bulkhead, mut liveness) = (Bulkhead::<1>::new(), Liveness::<Task, 3>::new());
        let now = clock.observe(wrong);
        bucket.take(now, 1, &rate).unwrap();
        breaker.trip(now, &RULES.breaker);
        drop(bulkhead.enter(now, Deadline::after(now, ms(100))).unwrap());
        liveness.promise(Task(0), now.saturating_add(ms(100)));
        for (reading, has_passed) in [
            (1_000, false),
            (1_001, false),
            (1_090, false),
            (1_210, true),
        ] {
            let now = clock.observe(at(reading));
            let ended = [
                bucket.take(now, 1, &rate).is_ok(),
                breaker.admit(now, &RULES.breaker).is_ok(),
                bulkhead.enter(now, Deadline::NEVER).is_ok(),
                !liveness.is_alive(now),
            ];
            assert_eq!(ended, [has_passed; 4], "{wrong:?} {reading}");
        }
    }
}

#[test]
fn one_low_reading_changes_no_later_time() {
    let mut clock = SteadyClock::new();
    let times = [60_000, 5, 5, 60_001, 59_000, 59_001].map(|reading| clock.observe(at(reading)));
    assert_eq!(
        times,
        [60_000, 60_000, 60_000, 60_001, 60_001, 60_001].map(at)
    );
}

#[test]
fn client_serves_calls_after_a_reading_far_ahead() {
    for wrong in WRONG {
        let mut client = Client::<4>::new(Rules::DEFAULT, 1);
        let call = client.call(at(0), Deadline::new(at(500))).unwrap();
        client.handle_success(wrong, call);
        for now in [3_600_000, 3_601_000, 3_602_000] {
            let deadline = Deadline::new(at(now + 500));
            let mut call = client.call(at(now), deadline).unwrap();
            let attempt = client.poll_attempt(at(now), &mut call).unwrap().unwrap();
            assert_eq!(
                (attempt.until, call.poll_timeout()),
                (deadline, Some(deadline.at()))
            );
            client.handle_success(at(now + 5), call);
        }
    }
}

/// Its only slot, its only token and its breaker all wait for times in the wrong future.
#[test]
fn client_that_refuses_every_call_still_sees_the_correction() {
    let mut rules = RULES;
    (rules.rate, rules.breaker.failures) = (Rate::every(ms(300), 1), 1);
    let mut client = Client::<1>::new(rules, 1);
    let wrong = WRONG[0];
    let mut call = client.call_once(wrong, Deadline::NEVER).unwrap();
    let attempt = client.poll_attempt(wrong, &mut call).unwrap().unwrap();
    client.handle_failure(wrong, &mut call, attempt, Duration::ZERO);
    drop(client.call(wrong, Deadline::after(wrong, ms(100))).unwrap());
    for now in [1_000, 1_001] {
        let Err(NoAnswer::Full(full)) = client.call(at(now), Deadline::NEVER) else {
            panic!("the slot is taken")
        };
        assert!((at(now + 100)..at(now + 104)).contains(&full.until));
    }
    let mut call = client.call(at(1_110), Deadline::NEVER).unwrap();
    let Err(NoAnswer::Open(open)) = client.poll_attempt(at(1_110), &mut call) else {
        panic!("the breaker is open")
    };
    assert!((at(1_201)..at(1_205)).contains(&open.until));
    assert!(client.is_open(at(1_200)) && !client.is_open(open.until));
    let mut call = client.call(open.until, Deadline::NEVER).unwrap();
    assert_eq!(client.poll_attempt(open.until, &mut call), Ok(None));
    assert_eq!(call.poll_timeout(), Some(at(1_301)));
}

#[test]
fn low_reading_does_not_extend_a_deadline() {
    let mut client = Client::<2>::new(RULES, 1);
    let mut old = client.call(at(59_000), Deadline::new(at(59_500))).unwrap();
    let other = client.call(at(60_000), Deadline::NEVER).unwrap();
    client.cancel(at(60_000), other);
    assert_eq!(client.poll_attempt(at(5), &mut old), Err(NoAnswer::Late));
    let mut new = client.call(at(5), Deadline::new(at(60_100))).unwrap();
    assert_eq!(
        client.poll_attempt(at(60_100), &mut new),
        Err(NoAnswer::Late)
    );
}

fn readings() -> impl Strategy<Value = Vec<u64>> {
    let reading = prop_oneof![4 => 0..40_000_000u64, 1 => any::<u64>(), 1 => Just(u64::MAX)];
    prop::collection::vec(reading, 0..40)
}

proptest! {
    #[test]
    fn steady_time_never_runs_back(readings in readings()) {
        let mut clock = SteadyClock::new();
        let times = readings.iter().map(|it| clock.observe(Instant::from_micros(*it)));
        prop_assert!(times.is_sorted());
    }

    #[cfg(feature = "atomic")]
    #[test]
    fn shared_clock_gives_the_same_times(readings in readings()) {
        let mut clock = SteadyClock::new();
        let shared = <resilience_core::atomic::AtomicSteadyClock>::new();
        for reading in readings.into_iter().map(Instant::from_micros) {
            prop_assert_eq!(shared.observe(reading), clock.observe(reading));
        }
    }
}
