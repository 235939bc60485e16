//! One test for each known pitfall of circuit breakers.

use resilience_core::breaker::{Breaker, Open, Rules};
use resilience_core::{Duration, Instant};

use crate::{at, ms};

const RULES: Rules = Rules {
    failures: 3,
    successes: 2,
    open_min: ms(1_000),
    open_max: ms(5_000),
    probe_time: ms(500),
    probes: 1,
};

/// Makes a call that fails.
fn fail(breaker: &mut Breaker, now: Instant) {
    let permit = breaker.admit(now, &RULES).expect("it is not open");
    breaker.handle_failure(now, permit, &RULES);
}

fn succeed(breaker: &mut Breaker, now: Instant) {
    let permit = breaker.admit(now, &RULES).expect("it is not open");
    breaker.handle_success(now, permit, &RULES);
}

/// A breaker that opened at time zero.
fn open() -> Breaker {
    let mut breaker = Breaker::new();
    (0..3).for_each(|_| fail(&mut breaker, at(0)));
    breaker
}

fn until(breaker: &mut Breaker, now: Instant) -> Instant {
    let Err(Open { until }) = breaker.admit(now, &RULES) else {
        panic!("it is not open")
    };
    until
}

/// Allows for the documented rounding up of waits.
fn assert_about(found: Instant, wanted: Instant) {
    let late = found.saturating_since(wanted);
    assert!(found >= wanted && late <= ms(4), "{found:?} {wanted:?}");
}

#[test]
fn it_opens_with_the_failure_that_makes_the_debt() {
    let mut breaker = Breaker::new();
    fail(&mut breaker, at(0));
    fail(&mut breaker, at(0));
    assert!(!breaker.is_open(at(0), &RULES));
    fail(&mut breaker, at(0));
    assert!(breaker.is_open(at(0), &RULES));
    assert_about(until(&mut breaker, at(0)), at(1_000));
}

#[test]
fn successes_pay_for_failures_and_save_nothing() {
    let mut breaker = Breaker::new();
    (0..100).for_each(|_| succeed(&mut breaker, at(0)));
    fail(&mut breaker, at(0));
    fail(&mut breaker, at(0));
    // Half a failure is left to go.
    succeed(&mut breaker, at(0));
    fail(&mut breaker, at(0));
    assert!(!breaker.is_open(at(0), &RULES));
    fail(&mut breaker, at(0));
    assert!(breaker.is_open(at(0), &RULES));
}

#[test]
fn a_share_of_failures_that_successes_pay_for_never_opens_it() {
    let mut breaker = Breaker::new();
    for _ in 0..10_000 {
        fail(&mut breaker, at(0));
        succeed(&mut breaker, at(0));
        succeed(&mut breaker, at(0));
    }
    assert!(!breaker.is_open(at(0), &RULES));
}

/// A common bug in breakers: after a cancelled probe, no call is admitted for days.
#[test]
fn a_probe_that_never_reports_does_not_keep_it_half_open() {
    let mut breaker = open();
    let mut now = until(&mut breaker, at(0));
    for pause in [2_000, 4_000, 5_000, 5_000] {
        let lost = breaker.admit(now, &RULES).expect("it is time for a probe");
        drop(lost);
        let lease_ends = until(&mut breaker, now);
        assert_about(lease_ends, now.saturating_add(ms(500)));
        now = until(&mut breaker, lease_ends);
        assert_about(now, lease_ends.saturating_add(ms(pause)));
    }
    succeed(&mut breaker, now);
    succeed(&mut breaker, now);
}

#[test]
fn one_probe_at_a_time_decides() {
    let mut breaker = open();
    let now = until(&mut breaker, at(0));
    let probe = breaker.admit(now, &RULES).expect("it is time");
    assert!(breaker.admit(now, &RULES).is_err());
    breaker.handle_failure(now, probe, &RULES);
    let now = until(&mut breaker, now);
    assert_about(now, at(3_000));
    let probe = breaker.admit(now, &RULES).expect("it is time");
    breaker.handle_success(now, probe, &RULES);
    // The debt is forgotten.
    fail(&mut breaker, now);
    assert!(!breaker.is_open(now, &RULES));
}

#[test]
fn probes_that_come_seldom_close_it_as_well() {
    let rules = Rules { probes: 3, ..RULES };
    let mut breaker = open();
    for hour in 1..=3 {
        let now = at(hour * 3_600_000);
        let probe = breaker.admit(now, &rules).expect("it is time");
        assert!(breaker.admit(now, &rules).is_err(), "{hour}");
        breaker.handle_success(now, probe, &rules);
    }
    let now = at(10_800_000);
    assert!(breaker.admit(now, &rules).is_ok() && breaker.admit(now, &rules).is_ok());
}

#[test]
fn results_of_an_earlier_period_change_nothing() {
    let mut breaker = Breaker::new();
    let slow = [(); 2].map(|()| breaker.admit(at(0), &RULES).expect("closed"));
    (0..3).for_each(|_| fail(&mut breaker, at(0)));
    let now = until(&mut breaker, at(0));
    let probe = breaker.admit(now, &RULES).expect("it is time");
    let before = breaker.clone();
    let [one, other] = slow;
    breaker.handle_success(now, one, &RULES);
    breaker.handle_failure(now, other, &RULES);
    assert_eq!(breaker, before);

    // Neither does the probe once its time is over.
    let late = now.saturating_add(ms(600));
    breaker.handle_success(late, probe, &RULES);
    assert_eq!(breaker, before);
    assert!(breaker.is_open(late, &RULES));
}

#[test]
fn a_clock_that_runs_back_only_refuses() {
    let mut breaker = open();
    let now = until(&mut breaker, at(0));
    let probe = breaker.admit(now, &RULES).expect("it is time");
    assert!(breaker.is_open(at(0), &RULES));
    // A thread with a stale clock reading reports a failure from before the probe began.
    breaker.handle_failure(at(0), probe, &RULES);
    assert_about(until(&mut breaker, now), now.saturating_add(ms(2_000)));
}

#[test]
fn it_can_be_opened_by_hand() {
    let mut breaker = Breaker::new();
    breaker.trip(at(7), &RULES);
    let opened = breaker.clone();
    assert_about(until(&mut breaker, at(7)), at(1_007));
    breaker.trip(at(900), &RULES);
    assert_eq!(breaker, opened);
}

#[test]
fn zeros_and_ends_of_all_values_are_safe() {
    for value in [0, 1, u8::MAX] {
        for time in [Duration::ZERO, Duration::MAX] {
            let rules = Rules {
                failures: value,
                successes: value,
                open_min: time,
                open_max: time,
                probe_time: time,
                probes: value,
            };
            let mut breaker = Breaker::new();
            for now in [Instant::ZERO, at(1), Instant::MAX, Instant::MAX, at(2)] {
                for _ in 0..=usize::from(value) {
                    if let Ok(permit) = breaker.admit(now, &rules) {
                        breaker.handle_failure(now, permit, &rules);
                    }
                    if let Ok(permit) = breaker.admit(now, &rules) {
                        breaker.handle_success(now, permit, &rules);
                    }
                }
            }
        }
    }
    let zeros = Rules {
        failures: 0,
        successes: 0,
        ..RULES
    };
    let mut breaker = Breaker::new();
    let permit = breaker.admit(at(0), &zeros).expect("closed");
    breaker.handle_failure(at(0), permit, &zeros);
    assert!(breaker.is_open(at(0), &zeros), "0 counts as 1");
}

#[test]
fn it_takes_eight_bytes_and_says_what_it_is() {
    assert_eq!(size_of::<Breaker>(), 8);
    assert_eq!(format!("{:?}", Breaker::new()), "Closed { debt: 0 }");
    assert!(format!("{:?}", open()).starts_with("Open { until: "));
}

/// The mean number of calls until the breaker opens at a given failure rate, from one linear
/// equation per debt.
fn calls_until_open(failures: usize, successes: usize, share: f64) -> f64 {
    let debts = failures * successes;
    let mut rows = vec![vec![0.0; debts + 1]; debts];
    for (debt, row) in rows.iter_mut().enumerate() {
        row[debt] += 1.0;
        row[debt.saturating_sub(1)] -= 1.0 - share;
        if debt + successes < debts {
            row[debt + successes] -= share;
        }
        row[debts] = 1.0;
    }
    // Eliminate the highest debt first, which leaves the solution for zero debt.
    for pivot in (0..debts).rev() {
        let (above, below) = rows.split_at_mut(pivot);
        for row in above {
            let factor = row[pivot] / below[0][pivot];
            let columns = row.iter_mut().zip(&below[0]);
            columns.for_each(|(cell, known)| *cell -= factor * known);
        }
    }
    rows[0][debts] / rows[0][0]
}

/// Rounds to two significant digits, with thousands separators.
fn rounded(number: f64) -> String {
    let unit = 10_f64.powf((number.log10().floor() - 1.0).max(0.0));
    let digits = format!("{}", (number / unit).round() * unit);
    let groups = digits.as_bytes().rchunks(3).rev();
    let groups: Vec<_> = groups.map(|group| str::from_utf8(group).unwrap()).collect();
    groups.join(",")
}

#[test]
fn it_opens_after_as_many_calls_as_its_page_says() {
    let page = include_str!("../README.md");
    for failures in [3, 5, 10] {
        let shares = [0.05, 0.1, 0.2, 0.5, 1.0];
        let calls = shares.map(|share| rounded(calls_until_open(failures, 10, share)));
        let row = format!("| {failures} | {} |\n", calls.join(" | "));
        assert!(page.contains(&row), "{row}");
    }
}

/// The equations describe the real breaker.
#[test]
fn it_opens_when_the_equations_say() {
    let rules = Rules {
        failures: 5,
        successes: 10,
        ..RULES
    };
    let mut chance = clocks::Jitter::new(1);
    let mut calls = 0_u32;
    for _ in 0..1_000 {
        let mut breaker = Breaker::new();
        while let Ok(permit) = breaker.admit(at(0), &rules) {
            calls += 1;
            match chance.below(5) {
                0 => breaker.handle_failure(at(0), permit, &rules),
                _ => breaker.handle_success(at(0), permit, &rules),
            }
        }
    }
    let (found, mean) = (f64::from(calls) / 1_000.0, calls_until_open(5, 10, 0.2));
    assert!((found / mean - 1.0).abs() < 0.1, "{found} {mean}");
}

#[cfg(feature = "atomic")]
#[test]
fn shared_breaker_opens_and_closes_like_the_plain_one() {
    let breaker = <resilience_core::atomic::AtomicBreaker>::new();
    for _ in 0..3 {
        let permit = breaker.admit(at(0), &RULES).expect("it is closed");
        breaker.handle_failure(at(0), permit, &RULES);
    }
    assert!(breaker.is_open(at(1_000), &RULES));
    let probe = breaker.admit(at(1_004), &RULES).expect("it is time");
    breaker.handle_success(at(1_005), probe, &RULES);
    assert!(!breaker.is_open(at(1_005), &RULES));
}
