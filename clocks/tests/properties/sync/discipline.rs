//! `Discipline`: the displayed time never goes back, and converges to true time.

use clocks::bounded::Drift;
use clocks::sync::discipline::{Config, Discipline, Steered};
use clocks::sync::{Path, cristian::Exchange};
use clocks::{Duration, Estimate, Instant, Latest, Offset, WallTime};
use proptest::prelude::*;

use crate::bounded::truth::SimTime;

const HOUR: u64 = 3_600_000_000;

fn at(micros: u64) -> Instant {
    Instant::from_micros(micros)
}

fn estimate(at: u64, offset: i64) -> Estimate {
    Estimate {
        at: Instant::from_micros(at),
        offset: Offset::from_micros(offset),
        error: Duration::from_micros(100),
    }
}

/// A discipline that reads 10,000,000,000 at local time zero.
fn started() -> Discipline {
    let mut discipline = Discipline::new(Config::default());
    assert_eq!(
        discipline.steer(estimate(0, 10_000_000_000)),
        Steered::Started
    );
    discipline
}

#[test]
fn nothing_is_shown_before_the_first_estimate() {
    let mut discipline = Discipline::new(Config::default());
    assert_eq!(discipline.now(at(5)), None);
    assert_eq!(discipline.steer(estimate(5, 7)), Steered::Started);
    assert_eq!(discipline.now(at(5)), Some(WallTime::from_micros(12)));
}

/// At 500 ppm, slewing by an hour takes 2,000 hours, and the displayed time advances throughout.
#[test]
fn clock_that_is_hours_ahead_runs_slow_until_the_truth_has_caught_up() {
    let mut discipline = started();
    let ahead = 10_000_000_000 - i64::try_from(HOUR).unwrap();
    assert_eq!(discipline.steer(estimate(1, ahead)), Steered::Slewing);
    assert_eq!(discipline.remaining(), Offset::from_micros(-3_600_000_000));
    assert_eq!(
        discipline.frequency_ppb(),
        0,
        "a step does not change the frequency"
    );
    let before = discipline.now(at(1)).unwrap();
    let later = discipline.now(at(1 + HOUR)).unwrap();
    assert_eq!(
        later.saturating_since(before).as_micros(),
        HOUR - HOUR / 2_000
    );
    discipline.now(at(1_999 * HOUR));
    assert!(discipline.remaining() < Offset::default());
    discipline.now(at(2_001 * HOUR));
    assert_eq!(discipline.remaining(), Offset::default());
}

#[test]
fn clock_that_is_behind_jumps_only_beyond_the_threshold() {
    let mut slewing = started();
    assert_eq!(slewing.steer(estimate(1, 10_000_128_000)), Steered::Slewing);
    assert_eq!(
        slewing.now(at(1)),
        Some(WallTime::from_micros(10_000_000_001))
    );

    let mut stepping = started();
    let jump = Duration::from_micros(128_001);
    assert_eq!(
        stepping.steer(estimate(1, 10_000_128_001)),
        Steered::Stepped(jump)
    );
    assert_eq!(
        stepping.now(at(1)),
        Some(WallTime::from_micros(10_000_128_002))
    );
}

#[test]
fn older_estimate_changes_nothing() {
    let mut discipline = started();
    discipline.steer(estimate(1_000_000, 10_000_000_100));
    let before = discipline.clone();
    for late in [0, 999_999, 1_000_000] {
        assert_eq!(discipline.steer(estimate(late, 0)), Steered::Outdated);
        assert_eq!(discipline, before);
    }
}

#[test]
fn estimate_may_come_late() {
    let mut discipline = started();
    discipline.now(at(60_000_000));
    assert_eq!(
        discipline.steer(estimate(50_000_000, 10_000_000_000)),
        Steered::Slewing
    );
    assert_eq!(discipline.remaining(), Offset::default());
    assert_eq!(discipline.frequency_ppb(), 0);
}

#[test]
fn display_runs_at_half_speed_at_least_whatever_is_declared() {
    let mut discipline = Discipline::new(Config {
        drift_max_ppb: u32::MAX,
        slew_max_ppb: u32::MAX,
        time_constant: Duration::ZERO,
        step_min: Duration::MAX,
    });
    // Put the clock further ahead each time, so that both rates reach their lower limits.
    for now in 0..8 {
        discipline.steer(estimate(now, (8 - now.cast_signed()) << 40));
    }
    let before = discipline.now(at(7)).unwrap();
    let after = discipline.now(at(2_000_007)).unwrap();
    let shown = after.saturating_since(before).as_micros();
    assert!((1_000_000..=1_000_001).contains(&shown), "{shown}");
}

/// Checks the documented stability, for intervals from far below the time constant to far above it.
#[test]
fn disturbance_dies_out_without_oscillating() {
    for interval in [4, 16, 64, 256, 1_000, 86_400].map(Duration::from_secs) {
        let mut discipline = started();
        let mut now = Instant::ZERO;
        // Run until the time constant has grown to its configured value.
        for _ in 0..3_000 {
            now = now.saturating_add(interval);
            discipline.steer(estimate(now.as_micros(), 10_000_000_000));
        }
        let mut signs = Vec::new();
        for _ in 0..3_000 {
            now = now.saturating_add(interval);
            discipline.now(now);
            let shown = Offset::between(now, discipline.now(now).unwrap());
            let error = shown.as_micros() - 10_000_100_000;
            if error.abs() > 2 && signs.last() != Some(&error.signum()) {
                signs.push(error.signum());
            }
            discipline.steer(estimate(now.as_micros(), 10_000_100_000));
        }
        assert!(signs.len() <= 2, "{interval:?}: {signs:?}");
        assert!(discipline.is_settled(Duration::from_micros(2)));
        assert!(discipline.frequency_ppb().abs() <= 5);
    }
}

/// Follows a perfect server with an oscillator that is fast by `drift_ppb`, or slow if that is
/// negative. Returns the worst error in microseconds just before an estimate, over the last quarter
/// of the run.
fn worst_settled_error(config: Config, drift_ppb: i64, interval: Duration, estimates: u64) -> u64 {
    let mut discipline = Discipline::new(config);
    let speed = u64::try_from(1_000_000_000 + drift_ppb).unwrap();
    let mut worst = 0;
    for round in 0..estimates {
        let passed = interval.saturating_mul(round).as_micros();
        let counted = u128::from(passed) * u128::from(speed) / 1_000_000_000;
        let now = at(u64::try_from(counted).unwrap());
        let truth = WallTime::from_micros((1 << 50) + passed);
        if round > estimates / 4 * 3 {
            let shown = discipline.now(now).unwrap();
            worst = worst.max(shown.as_micros().abs_diff(truth.as_micros()));
        }
        let offset = Offset::between(now, truth).as_micros();
        discipline.steer(estimate(now.as_micros(), offset));
    }
    worst
}

/// An hour at 50 ppm is 180 ms, which exceeds the step threshold but must still count as drift.
#[test]
fn drift_is_learnt_from_estimates_that_come_rarely() {
    for interval in [3_600, 86_400].map(Duration::from_secs) {
        for drift in [-100_000, -50_000, 50_000, 100_000] {
            let worst = worst_settled_error(Config::default(), drift, interval, 400);
            assert!(worst <= 100, "{worst} us at {drift} ppb each {interval:?}");
        }
    }
}

/// The small corrections of frequent estimates must not be rounded away.
#[slow]
#[test]
fn estimates_that_come_often_are_followed() {
    let mut discipline = Discipline::new(Config {
        time_constant: Duration::from_secs(10),
        ..Config::default()
    });
    // Wait until the time constant has grown to its configured value.
    let start = 1_000_000_000;
    discipline.steer(estimate(0, 10_000_000_000));
    discipline.steer(estimate(start, 10_000_000_000));
    for round in 1..=1_000_000 {
        discipline.steer(estimate(start + round * 100, 10_000_010_000));
    }
    let now = at(start + 100_000_000);
    let shown = Offset::between(now, discipline.now(now).unwrap());
    let error = shown.distance(Offset::from_micros(10_000_010_000));
    assert!(error < Duration::from_millis(1), "{error:?}");
}

/// A clock that is 5 % slow counts 95 while 100 pass, so it needs a correction of more than 5 %.
#[test]
fn oscillator_as_slow_as_declared_is_corrected_in_full() {
    let config = Config {
        drift_max_ppb: 50_000_000,
        ..Config::default()
    };
    let worst = worst_settled_error(config, -50_000_000, Duration::from_secs(64), 1_000);
    assert!(worst <= 10, "{worst} us");
}

/// Queries a server every `interval` seconds, with up to 1 ms of delay each way. Returns the worst
/// error of the displayed time in the second half of the run.
fn follow(sim: &mut SimTime, discipline: &mut Discipline, interval: u64, delays: &[u32]) -> u64 {
    let mut worst = 0;
    for (round, delay) in delays.iter().enumerate() {
        let sent = sim.local(0);
        let back = delay.rotate_left(16) % 1_000_000;
        sim.pass(u64::from(delay % 1_000_000), |_| -128);
        let server = sim.truth().into();
        sim.pass(back.into(), |_| -128);
        let received = sim.local(0);
        let exchange = Exchange {
            sent,
            server,
            received,
        };
        let estimate = exchange
            .estimate(Path::default(), Drift::from_ppb(0))
            .unwrap();
        discipline.steer(estimate);
        for _ in 0..4 {
            sim.pass(interval * 250_000_000, |_| -128);
            let shown = discipline.now(sim.local(0)).unwrap();
            if round > delays.len() / 2 {
                worst = worst.max(shown.as_micros().abs_diff(sim.truth().as_micros()));
            }
        }
    }
    worst
}

proptest! {
    /// With any crystal and up to 1 ms of delay each way, the displayed time is within 1 ms after
    /// half an hour, and the frequency within 1 ppm.
    #[test]
    fn display_converges_and_recovers_the_drift(
        drift in 0..95_000_u32,
        interval in 8..64_u64,
        delays in prop::collection::vec(any::<u32>(), 400),
    ) {
        let mut sim = SimTime::new(1 << 50, &[(77, drift)]);
        let mut discipline = Discipline::new(Config::default());
        let worst = follow(&mut sim, &mut discipline, interval, &delays);
        prop_assert!(worst <= 1_000, "{worst} us");
        let error = discipline.frequency_ppb().abs_diff(drift.cast_signed());
        prop_assert!(error <= 1_000, "{error} ppb");
        prop_assert!(discipline.is_settled(Duration::from_millis(2)));
    }

    /// This holds for arbitrary estimates and local readings.
    #[test]
    fn displayed_time_never_runs_back(
        config: [u32; 2],
        step_min in prop_oneof![any::<u64>(), 0..1_000_u64],
        time_constant in prop_oneof![any::<u64>(), 0..1_000_000_u64],
        inputs in prop::collection::vec((
            prop_oneof![any::<u64>(), 0..1_000_000_u64],
            prop::option::of((prop_oneof![any::<i64>(), -1_000..1_000_i64], any::<u64>())),
        ), 1..40),
    ) {
        let mut discipline = Discipline::new(Config {
            drift_max_ppb: config[0],
            slew_max_ppb: config[1],
            step_min: Duration::from_micros(step_min),
            time_constant: Duration::from_micros(time_constant),
        });
        let mut shown = None;
        for (local, found) in inputs {
            if let Some((offset, error)) = found {
                let before = discipline.remaining();
                let steered = discipline.steer(Estimate {
                    error: Duration::from_micros(error),
                    ..estimate(local, offset)
                });
                prop_assert!(steered != Steered::Outdated || discipline.remaining() == before);
            }
            let next = discipline.now(at(local));
            prop_assert!(next >= shown, "{next:?} after {shown:?}");
            shown = next;
            _ = (discipline.frequency_ppb(), discipline.is_settled(Duration::ZERO));
        }
    }

    /// The displayed time stays within the declared rates, however often it is read.
    #[test]
    fn rate_is_within_its_limits_however_often_it_is_read(
        offsets in prop::collection::vec(-30_000..30_000_i64, 1..20),
        readings in prop::collection::vec(0..16_000_000_u64, 0..5),
    ) {
        let (mut often, mut rarely) = (started(), started());
        let mut now = 0;
        for offset in offsets {
            let before = rarely.now(at(now)).unwrap();
            // Read in any order. A step back that is too small to count as a correction only stops
            // the time.
            let mut latest = 0_u64;
            for &reading in &readings {
                latest = latest.max(reading);
                often.now(at(now + reading.max(latest.saturating_sub(Latest::FAR.as_micros()))));
            }
            now += 16_000_000;
            let after = rarely.now(at(now)).unwrap();
            prop_assert_eq!(often.now(at(now)), Some(after));
            // 16 s at 100 ppm of drift and 500 ppm of slew, plus rounding.
            let shown = after.saturating_since(before).as_micros();
            prop_assert!(shown.abs_diff(16_000_000) <= 9_601, "{shown}");
            for discipline in [&mut often, &mut rarely] {
                prop_assert_eq!(discipline.steer(estimate(now, 10_000_000_000 + offset)), Steered::Slewing);
            }
        }
        prop_assert_eq!(often, rarely);
    }
}

const SECOND: u64 = 1_000_000;

#[test]
fn display_runs_on_after_the_local_clock_was_set_back() {
    let mut discipline = Discipline::new(Config::default());
    discipline.steer(estimate(24 * HOUR, 0));
    let mut shown = |local| discipline.now(at(local)).unwrap().as_micros() - 24 * HOUR;
    assert_eq!([0, SECOND, 2 * SECOND].map(&mut shown), [0, 0, SECOND]);
    let steered = discipline.steer(estimate(3 * SECOND, 24 * HOUR as i64));
    assert_eq!(steered, Steered::Stepped(Duration::from_secs(1)));
    // From here on it slews again instead of stopping when an estimate is behind.
    discipline.steer(estimate(4 * SECOND, 24 * HOUR as i64 - 10_000));
    let before = discipline.now(at(4 * SECOND)).unwrap();
    assert!(discipline.now(at(4 * SECOND + 1_000)).unwrap() > before);
}

/// Slewing by a day would take five years.
#[test]
fn display_read_far_ahead_pauses_and_reports_the_remainder() {
    let mut discipline = Discipline::new(Config::default());
    discipline.steer(estimate(0, 0));
    for local in [24 * HOUR, SECOND, 2 * SECOND] {
        assert_eq!(discipline.now(at(local)).unwrap().as_micros(), 24 * HOUR);
    }
    discipline.steer(estimate(3 * SECOND, 0));
    let ahead = (24 * HOUR - 2 * SECOND) as i64;
    assert_eq!(discipline.remaining(), Offset::from_micros(-ahead));
    let mut shown = |local| discipline.now(at(local)).unwrap().as_micros();
    assert_eq!(shown(12 * HOUR), 24 * HOUR + SECOND);
    assert_eq!(shown(25 * HOUR), 25 * HOUR);
}

/// Compares the fixed-point controller with the documented one in floating point. The second scale
/// takes the time constant beyond 32 bits of microseconds.
#[test]
fn gains_are_those_of_the_documentation() {
    for scale in [1, 100] {
        let time_constant = 256 * SECOND * scale;
        let mut discipline = Discipline::new(Config {
            time_constant: Duration::from_micros(time_constant),
            step_min: Duration::MAX,
            ..Config::default()
        });
        discipline.steer(estimate(0, 0));
        let (mut now, mut offset, mut frequency) = (0, 0.0, 0.0);
        for (secs, measured) in [
            (800, 900),
            (20, 5_000),
            (60, -3_000),
            (2_000, 700),
            (64, 9_000),
            (200, -400),
        ] {
            let elapsed = secs * SECOND * scale;
            let measured = measured * scale as i64;
            now += elapsed;
            discipline.steer(estimate(now, measured));

            let elapsed = elapsed as f64;
            let gain = (elapsed / time_constant.min(now / 8) as f64).min(1.0);
            offset += frequency * elapsed;
            let error = measured as f64 - offset;
            offset += gain * error;
            frequency += gain * gain / 4.0 * error / elapsed;

            let shown = Offset::between(at(now), discipline.now(at(now)).unwrap());
            let model = shown.saturating_add(discipline.remaining()).as_micros();
            assert!((model as f64 - offset).abs() < 2.0 * scale as f64);
            assert!((f64::from(discipline.frequency_ppb()) - frequency * 1e9).abs() < 2.0);
        }
    }
}

#[test]
fn difference_that_drift_cannot_explain_leaves_the_frequency_alone() {
    // In 100 s, twice the drift of 100 ppm explains 20 ms beyond the step threshold of 128 ms.
    for (difference, ppm) in [
        (148_000, 100),
        (148_010, 0),
        (-148_000, -100),
        (-148_010, 0),
    ] {
        let mut discipline = started();
        discipline.steer(estimate(100 * SECOND, 10_000_000_000 + difference));
        assert_eq!(discipline.frequency_ppb() / 1_000, ppm, "{difference}");
    }
}

#[test]
fn clock_is_settled_within_its_distance_from_the_last_estimate() {
    let mut discipline = started();
    assert!(!discipline.is_settled(Duration::MAX));
    discipline.steer(estimate(SECOND, 10_000_000_070));
    assert!(discipline.is_settled(Duration::from_micros(70)));
    assert!(!discipline.is_settled(Duration::from_micros(69)));
}

#[test]
fn display_slews_at_the_configured_rate_in_both_directions() {
    for sign in [-1, 1] {
        let mut discipline = started();
        discipline.steer(estimate(SECOND, 10_000_000_000 + sign * 100_000));
        discipline.now(at(101 * SECOND));
        assert!(discipline.remaining().as_micros().abs_diff(sign * 50_000) <= 1);
    }
}
