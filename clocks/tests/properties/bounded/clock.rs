//! `Clock`: the interval contains the true time, and commit wait gives external consistency.

use clocks::bounded::{Clock, Drift, Interval, Synchronised, Unknown};
use clocks::{Duration, Estimate, Instant, Latest, Offset, Reading, WallTime};
use proptest::prelude::*;

use super::truth::SimTime;

const VALIDITY: Duration = Duration::from_secs(1_000);

fn at(micros: u64) -> Instant {
    Instant::from_micros(micros)
}

fn estimate(at: u64, offset: i64, error: u64) -> Estimate {
    Estimate {
        at: Instant::from_micros(at),
        offset: Offset::from_micros(offset),
        error: Duration::from_micros(error),
    }
}

/// A clock with 1 ppm of drift, synchronised at 1,000,000 with an error of 10 µs.
fn synchronised() -> Clock {
    let mut clock = Clock::new(Drift::from_ppb(1_000), VALIDITY);
    assert_eq!(
        clock.synchronise(estimate(1_000_000, 500, 10)),
        Synchronised::First
    );
    clock
}

#[test]
fn sizes_are_as_documented() {
    assert!(size_of::<Clock>() <= 64);
}

#[test]
fn bound_grows_between_synchronisations() {
    let mut clock = synchronised();
    let width = |clock: &mut Clock, now| clock.now(at(now)).unwrap().width().as_micros();
    assert_eq!(width(&mut clock, 1_000_000), 20);
    assert_eq!(
        width(&mut clock, 2_000_000),
        24,
        "1.000001 rounded up, on either side"
    );
    assert_eq!(width(&mut clock, 101_000_000), 222);
    assert_eq!(
        clock.synchronise(estimate(101_000_000, 450, 10)),
        Synchronised::Agrees
    );
    assert_eq!(width(&mut clock, 101_000_000), 20);
}

#[test]
fn unknown_after_the_validity() {
    let mut clock = synchronised();
    let last = at(1_000_000).saturating_add(VALIDITY);
    assert_eq!(clock.valid_until(), Some(last));
    assert!(clock.now(last).is_ok());
    let late = last.saturating_add(Duration::from_micros(1));
    assert_eq!(clock.now(late), Err(Unknown::Expired));
    assert_eq!(clock.valid_until(), None);
    assert_eq!(
        clock.now(last),
        Err(Unknown::Expired),
        "an earlier reading does not undo the expiry"
    );
    // An expired estimate cannot be contradicted.
    let other = estimate(late.as_micros(), 1 << 40, 1);
    assert_eq!(clock.synchronise(other), Synchronised::First);
    assert!(clock.now(late).is_ok());
}

#[test]
fn disruption_voids_the_clock_until_the_next_synchronisation() {
    let mut clock = synchronised();
    clock.disrupt(at(3_000_000));
    assert_eq!(clock.now(at(3_000_001)), Err(Unknown::Disrupted));
    assert_eq!(
        clock.commit_wait(at(3_000_001), WallTime::EPOCH),
        Err(Unknown::Disrupted)
    );
    assert_eq!(
        clock.synchronise(estimate(3_000_002, 1 << 40, 10)),
        Synchronised::First
    );
    assert!(clock.now(at(3_000_002)).is_ok());
}

/// The device sleeps, with its clock stopped, between the request and the response.
#[test]
fn exchange_begun_before_a_disruption_does_not_count() {
    let mut clock = synchronised();
    clock.disrupt(at(3_000_000));
    assert_eq!(
        clock.synchronise(estimate(3_000_000, 500, 10)),
        Synchronised::Outdated
    );
    assert_eq!(clock.now(at(3_000_001)), Err(Unknown::Disrupted));
}

#[test]
fn contradiction_is_reported_and_neither_side_is_believed() {
    // The tolerance is 30 µs: two errors of 10, plus 9 s at 1 ppm, rounded up to 10.
    for offset in [530, 470] {
        let clock = &mut synchronised();
        let next = estimate(10_000_000, offset, 10);
        assert_eq!(clock.synchronise(next), Synchronised::Agrees);
    }
    for offset in [531, 469] {
        let clock = &mut synchronised();
        let next = estimate(10_000_000, offset, 10);
        assert_eq!(clock.synchronise(next), Synchronised::Contradicts);
        assert_eq!(clock.now(at(10_000_000)), Err(Unknown::Contradicted));
        let next = estimate(11_000_000, offset, 10);
        assert_eq!(clock.synchronise(next), Synchronised::First);
        assert!(clock.now(at(11_000_000)).is_ok());
    }
}

#[test]
fn next_estimate_replaces_a_wrong_one() {
    let mut clock = synchronised();
    clock.synchronise(estimate(1_000_001, 515, 6));
    clock.synchronise(estimate(1_000_002, 500, 10));
    let truth = Interval::around(WallTime::from_micros(1_000_502), Duration::from_micros(10));
    assert_eq!(clock.now(at(1_000_002)), Ok(truth));
}

#[test]
fn older_estimate_changes_nothing() {
    let mut clock = synchronised();
    let before = clock.clone();
    assert_eq!(
        clock.synchronise(estimate(999_999, 0, 1)),
        Synchronised::Outdated
    );
    assert_eq!(clock, before);
}

const DAY: u64 = 86_400_000_000;

#[test]
fn recovers_from_a_reading_far_ahead_after_two_estimates() {
    let mut clock = synchronised();
    assert_eq!(clock.now(at(DAY)), Err(Unknown::Expired));
    for local in [2_000_000, 3_000_000] {
        let verdict = clock.synchronise(estimate(local, 500, 10));
        assert_eq!(verdict, Synchronised::Agrees);
    }
    let truth = Interval::around(WallTime::from_micros(3_000_500), Duration::from_micros(10));
    assert_eq!(clock.now(at(3_000_000)), Ok(truth));
}

#[test]
fn local_clock_that_was_set_back_is_a_disruption() {
    let mut clock = synchronised();
    clock.synchronise(estimate(500_000_000, 500, 10));
    assert!(clock.now(at(1)).is_ok(), "one reading may be the wrong one");
    assert_eq!(clock.now(at(2)), Err(Unknown::Disrupted));
    let verdict = clock.synchronise(estimate(3, 500_000_500, 10));
    assert_eq!(verdict, Synchronised::First);
    assert_eq!(clock.now(at(3)).unwrap().width().as_micros(), 20);
}

#[test]
fn estimates_from_before_a_disruption_are_no_correction_of_the_clock() {
    let mut clock = synchronised();
    clock.disrupt(at(500_000_000));
    for local in [2_000_000, 3_000_000, 4_000_000] {
        let verdict = clock.synchronise(estimate(local, 500, 10));
        assert_eq!(verdict, Synchronised::Outdated);
    }
}

#[test]
fn commit_wait_beyond_the_validity_is_unknown() {
    let mut clock = synchronised();
    let far = WallTime::from_micros(1_000_500).saturating_add(VALIDITY);
    assert_eq!(clock.commit_wait(at(1_000_000), far), Err(Unknown::Expired));
    assert_eq!(
        clock.commit_wait(at(1_000_000), WallTime::MAX),
        Err(Unknown::Expired)
    );
    let mut useless = Clock::new(Drift::from_ppb(u32::MAX), VALIDITY);
    useless.synchronise(estimate(5, 0, 0));
    assert_eq!(
        useless.commit_wait(at(5), WallTime::from_micros(5)),
        Err(Unknown::Expired)
    );
}

/// The interval's lower end is before the epoch, and the wait must cover that part too.
#[test]
fn commit_wait_near_the_epoch_takes_a_single_wait() {
    let mut clock = Clock::new(Drift::from_ppb(0), VALIDITY);
    clock.synchronise(estimate(1_000_000, -999_990, 500));
    let stamp = clock.now(at(1_000_000)).unwrap().latest();
    assert_eq!(stamp, WallTime::from_micros(510));
    let until = clock.commit_wait(at(1_000_000), stamp).unwrap().unwrap();
    assert_eq!(until, at(1_001_001));
    assert_eq!(clock.commit_wait(until, stamp), Ok(None));
}

/// Wall time saturates at its maximum here, so the timestamp never passes.
#[test]
fn commit_wait_at_the_end_of_time_does_not_spin() {
    let mut clock = Clock::new(Drift::from_ppb(0), VALIDITY);
    clock.synchronise(estimate(u64::MAX - 1_000, 900, 50));
    let stamp = WallTime::from_micros(u64::MAX - 20);
    let wait = clock.commit_wait(at(u64::MAX - 800), stamp);
    assert_eq!(wait, Err(Unknown::Expired));
}

/// A step in the simulation of a group of clocks.
#[derive(Clone, Debug)]
enum Step {
    Pass {
        nanos: u64,
        wander: [i8; 3],
    },
    Synchronise {
        clock: usize,
        wrong: i32,
    },
    /// A transaction on this clock. It ends before the next one begins on any clock.
    Commit {
        clock: usize,
    },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let wander = prop_oneof![Just([-128; 3]), Just([127; 3]), any::<[i8; 3]>()];
    let step = prop_oneof![
        3 => (0..20_000_000_000_u64, wander).prop_map(|(nanos, wander)| Step::Pass { nanos, wander }),
        2 => (0..3_usize, -5_000..5_000).prop_map(|(clock, wrong)| Step::Synchronise { clock, wrong }),
        2 => (0..3_usize).prop_map(|clock| Step::Commit { clock }),
    ];
    prop::collection::vec(step, 1..60)
}

proptest! {
    #[test]
    fn interval_contains_true_time_and_commits_are_externally_consistent(
        steps in steps(),
        truth in 0..1_u64 << 60,
        origins: [u32; 3],
        drifts in prop::array::uniform3(0..10_000_000_u32),
    ) {
        let setup = [0, 1, 2].map(|i| (u64::from(origins[i]), drifts[i]));
        let mut sim = SimTime::new(truth, &setup);
        let mut clocks = [0, 1, 2].map(|i| Clock::new(sim.drift(i), Duration::from_secs(100_000)));
        for (index, clock) in clocks.iter_mut().enumerate() {
            clock.synchronise(sim.estimate(index, 0));
        }
        let mut last_commit = None;
        let mut speed = [0; 3];
        for step in steps {
            match step {
                Step::Pass { nanos, wander } => {
                    speed = wander;
                    sim.pass(nanos, |i| wander[i]);
                }
                Step::Synchronise { clock, wrong } => {
                    // A second estimate for the same instant is not outdated.
                    let verdict = clocks[clock].synchronise(sim.estimate(clock, wrong));
                    prop_assert_eq!(verdict, Synchronised::Agrees);
                }
                Step::Commit { clock: index } => {
                    let clock = &mut clocks[index];
                    let stamp = clock.now(sim.local(index)).unwrap().latest();
                    prop_assert!(last_commit < Some(stamp));
                    last_commit = Some(stamp);
                    if let Some(until) = clock.commit_wait(sim.local(index), stamp).unwrap() {
                        let sooner = until.saturating_sub(Duration::from_micros(1));
                        let early = clock.clone().now(sooner.max(sim.local(index))).unwrap();
                        prop_assert!(!early.definitely_after(stamp.into()), "no longer than needed");
                        sim.pass_until(index, until, |i| speed[i]);
                    }
                    prop_assert_eq!(clock.commit_wait(sim.local(index), stamp), Ok(None));
                    prop_assert!(sim.truth() > stamp);
                }
            }
            for (index, clock) in clocks.iter_mut().enumerate() {
                let interval = clock.now(sim.local(index)).unwrap();
                prop_assert!(interval.contains(sim.truth()), "{interval:?} {:?}", sim.truth());
            }
        }
    }

    #[test]
    fn backward_now_only_widens(readings in prop::collection::vec(0..900_000_000_u64, 1..20)) {
        let mut clock = synchronised();
        let mut latest = at(1_000_000);
        let mut rule = Latest::new(latest);
        for reading in readings {
            let reading = at(reading);
            if let Reading::Corrected { .. } = rule.observe(reading) {
                prop_assert_eq!(clock.now(reading), Err(Unknown::Disrupted));
                break;
            }
            // `commit_wait` below passes the same reading again, which does not count as a second
            // one.
            latest = latest.max(reading);
            let interval = clock.now(reading).unwrap();
            // Either the earlier reading or this one may be wrong, so the interval must cover both.
            for possible in [latest, reading.max(at(1_000_000))] {
                let possible = synchronised().now(possible).unwrap();
                prop_assert_eq!(interval.intersection(possible), Some(possible));
            }
            // A clock that goes back must not shorten a commit wait either.
            for stamp in [interval.earliest(), interval.latest()] {
                let wait = clock.commit_wait(reading, stamp).unwrap();
                prop_assert!(wait >= synchronised().commit_wait(latest, stamp).unwrap());
            }
        }
    }

    #[test]
    fn arbitrary_input_does_not_panic(
        ppb: u32,
        validity: u64,
        inputs in prop::collection::vec((0..4_u8, any::<u64>(), any::<i64>(), any::<u64>()), 1..20),
    ) {
        let mut clock = Clock::new(Drift::from_ppb(ppb), Duration::from_micros(validity));
        for (kind, local, offset, number) in inputs {
            match kind {
                0 => _ = clock.synchronise(estimate(local, offset, number)),
                1 => clock.disrupt(at(local)),
                2 => {
                    let stamp = WallTime::from_micros(number);
                    if let Ok(Some(until)) = clock.commit_wait(at(local), stamp) {
                        prop_assert!(until > at(local), "a wait makes progress");
                    }
                }
                _ => _ = clock.valid_until(),
            }
            if let Ok(interval) = clock.now(at(local)) {
                prop_assert!(interval.earliest() <= interval.latest());
            }
        }
    }
}

#[test]
fn commit_wait_that_would_never_end_is_refused() {
    for (ppb, stamp) in [(500_000_000, 5), (0, u64::MAX), (1_000, u64::MAX - 1)] {
        let mut clock = Clock::new(Drift::from_ppb(ppb), Duration::MAX);
        clock.synchronise(Estimate {
            at: Instant::ZERO,
            offset: Offset::default(),
            error: Duration::ZERO,
        });
        let wait = clock.commit_wait(Instant::ZERO, WallTime::from_micros(stamp));
        assert_eq!(wait, Err(Unknown::Expired), "{ppb}");
    }
}

#[test]
fn estimate_is_compared_with_the_last_until_that_expires() {
    let exact = |at, offset| Estimate {
        at: Instant::from_micros(at),
        offset: Offset::from_micros(offset),
        error: Duration::ZERO,
    };
    for (at, offset, expected) in [
        (9, 0, Synchronised::Outdated),
        (10, 0, Synchronised::Agrees),
        (110, 1, Synchronised::Contradicts),
        (111, 1, Synchronised::First),
    ] {
        let mut clock = Clock::new(Drift::from_ppb(0), Duration::from_micros(100));
        clock.synchronise(exact(10, 0));
        assert_eq!(clock.valid_until(), Some(Instant::from_micros(110)));
        assert_eq!(clock.synchronise(exact(at, offset)), expected);
    }
}
