//! Tests of phi against the exact normal distribution, and against bugs known from other detectors.

use clocks::Jitter;
use membership_core::phi::{Config, Monitor, Phi};
use membership_core::{Duration, Instant};
use proptest::prelude::*;

use crate::awake::at;

/// The exact -log10 of the normal distribution's tail beyond `deviations`, by Simpson's rule.
fn exact(deviations: f64) -> f64 {
    const STEPS: usize = 4_000;
    let density = |y: f64| (-y * y / 2.0).exp() / (2.0 * std::f64::consts::PI).sqrt();
    let step = 12.0 / STEPS as f64;
    let part = |nth: usize| {
        let weight = [2.0, 4.0][nth % 2] - f64::from(nth == 0 || nth == STEPS);
        weight * density(deviations + step * nth as f64)
    };
    -((0..=STEPS).map(part).sum::<f64>() * step / 3.0).log10()
}

/// The defaults without a pause, so that Φ follows from the distribution alone.
fn strict(interval: Duration) -> Config {
    Config {
        pause: Duration::ZERO,
        ..Config::new(interval)
    }
}

/// A monitor after `beats` heartbeats at this interval, and the time of the last one.
fn regular(interval: Duration, beats: u32, config: Config) -> (Monitor, Instant) {
    let mut now = Instant::ZERO;
    let mut monitor = Monitor::new(now, config);
    for _ in 0..beats {
        now = now.saturating_add(interval);
        monitor.handle_heartbeat(now);
    }
    (monitor, now)
}

#[test]
fn phi_is_the_logarithm_within_a_hundredth() {
    let second = Duration::from_secs(1);
    let deviation_min = Duration::from_millis(100);
    let config = Config {
        deviation_min,
        ..strict(second)
    };
    let (monitor, last) = regular(second, 2_000, config);
    for micros in (0..1_500_000).step_by(997) {
        let now = last.saturating_add(Duration::from_micros(1_000_000 + micros));
        let phi = f64::from(monitor.phi(now).as_thousandths()) / 1_000.0;
        let exact = exact(micros as f64 / 100_000.0);
        assert!((phi - exact).abs() <= 0.01, "{micros}: {phi}, not {exact}");
    }
}

/// Some detectors omit a factor of ln 10, so that their 8 means once in 3,000.
#[test]
fn eight_is_once_in_a_hundred_million() {
    let second = Duration::from_secs(1);
    let deviation_min = Duration::from_millis(100);
    let (monitor, last) = regular(
        second,
        2_000,
        Config {
            deviation_min,
            ..strict(second)
        },
    );
    let silence = monitor
        .deadline(Phi::new(8))
        .saturating_since(last)
        .as_micros();
    assert!(
        (1_561_000..1_562_500).contains(&silence),
        "{silence}: 5.612 deviations above the mean"
    );
}

proptest! {
    /// An event loop can therefore sleep until the deadline.
    #[test]
    fn deadline_is_the_first_moment_with_that_phi(
        intervals in prop::collection::vec(1..5_000_000_000u64, 0..30), floor in 0..200_000_000u64, wanted in 0..=50_435u16,
        interval in prop::sample::select(&[100, 7_200_000]),
    ) {
        let config = Config {
            interval: Duration::from_millis(interval),
            deviation_min: Duration::from_micros(floor),
            pause: Duration::from_micros(floor % 977),
        };
        let mut now = Instant::ZERO;
        let mut monitor = Monitor::new(now, config);
        for interval in intervals {
            now = now.saturating_add(Duration::from_micros(interval));
            monitor.handle_heartbeat(now);
        }
        let wanted = Phi::from_thousandths(wanted);
        let deadline = monitor.deadline(wanted);
        prop_assert!(monitor.phi(deadline) >= wanted);
        if deadline > now {
            prop_assert!(monitor.phi(deadline.saturating_sub(Duration::from_micros(1))) < wanted);
        }
    }

    #[test]
    fn phi_grows_with_the_silence(beats in 0..40u32, mut moments: [u32; 8]) {
        let interval = Duration::from_millis(250);
        let (monitor, last) = regular(interval, beats, strict(interval));
        moments.sort_unstable();
        let phi = moments.map(|micros| monitor.phi(last.saturating_add(Duration::from_micros(micros.into()))));
        prop_assert!(phi.is_sorted());
    }
}

/// The monitor learns the deviation of normally distributed intervals.
#[test]
fn deviation_is_learned() {
    let mut chance = Jitter::new(1);
    // The sum of twelve uniform numbers is nearly normal.
    let mut normal = |deviation: u64| (0..12).map(|_| chance.below(deviation)).sum::<u64>();
    let deviation_min = Duration::from_millis(1);
    let config = Config {
        deviation_min,
        ..strict(Duration::from_secs(2))
    };
    let mut monitor = Monitor::new(at(0), config);
    let (mut now, mut waits) = (at(0), Vec::new());
    for beat in 0..3_000 {
        now = now.saturating_add(Duration::from_micros(700_000 + normal(50_000)));
        monitor.handle_heartbeat(now);
        if beat > 200 {
            waits.push(
                monitor
                    .deadline(Phi::new(8))
                    .saturating_since(now)
                    .as_micros(),
            );
        }
    }
    let mean = waits.iter().sum::<u64>() / waits.len() as u64;
    // A second, and 5.612 times 50 ms with the margin of a fifth.
    assert!((1_321_000..1_352_000).contains(&mean), "{mean}");
}

/// A variance from sums of squares would suffer cancellation at intervals of hours, and a running
/// sum would drift.
#[test]
fn long_intervals_do_not_cancel_and_nothing_drifts() {
    let hour = Duration::from_secs(3_600);
    let deviation_min = Duration::from_micros(1_600);
    let (mut monitor, mut now) = regular(
        hour,
        3,
        Config {
            deviation_min,
            ..strict(hour)
        },
    );
    for beat in 0..100_000 {
        now = now
            .saturating_add(hour)
            .saturating_add(Duration::from_micros(beat % 2 * 16_000));
        monitor.handle_heartbeat(now);
    }
    let wait = monitor
        .deadline(Phi::new(8))
        .saturating_since(now)
        .saturating_sub(hour);
    // 8 ms to both sides of the mean: a deviation of 12 ms with the margin. The unit is 16 µs.
    assert!(
        (4_200..5_400).contains(&(wait.as_micros() / 16)),
        "{wait:?}"
    );
}

#[test]
fn silence_of_years_is_the_most_there_is() {
    let second = Duration::from_secs(1);
    let (monitor, _) = regular(second, 10, strict(second));
    assert_eq!(monitor.phi(Instant::MAX), Phi::MAX);
}

#[test]
fn time_that_runs_back_is_no_silence_and_no_news() {
    let second = Duration::from_secs(1);
    let (mut monitor, last) = regular(second, 50, strict(second));
    assert_eq!(monitor.phi(Instant::ZERO), Phi::new(0));
    monitor.handle_heartbeat(Instant::ZERO);
    assert_eq!(monitor.phi(last), Phi::new(0));
    assert!(monitor.deadline(Phi::new(8)) > last.saturating_add(second));
}

/// The time before the first heartbeat is not an interval.
#[test]
fn first_heartbeat_is_no_interval() {
    let second = Duration::from_secs(1);
    let mut monitor = Monitor::new(at(0), strict(second));
    let before = monitor.deadline(Phi::new(8)).saturating_since(at(0));
    monitor.handle_heartbeat(at(500_000));
    assert_eq!(
        monitor.deadline(Phi::new(8)).saturating_since(at(500_000)),
        before
    );
}

#[test]
fn outage_is_clamped_and_a_new_rate_is_learned() {
    let second = Duration::from_secs(1);
    let (mut monitor, mut now) = regular(second, 200, strict(second));
    let wait = |monitor: &Monitor, now| {
        monitor
            .deadline(Phi::new(8))
            .saturating_since(now)
            .as_millis()
    };
    assert_eq!(wait(&monitor, now), 1_350);
    now = now.saturating_add(Duration::from_secs(600));
    monitor.handle_heartbeat(now);
    assert!(wait(&monitor, now) < 1_500, "{}", wait(&monitor, now));
    // The interval changes to three seconds. A detector that discards outliers would report each
    // one as an outage.
    let false_alarms = (0..300).filter(|_| {
        now = now.saturating_add(Duration::from_secs(3));
        let was_doubted = monitor.phi(now) >= Phi::new(8);
        monitor.handle_heartbeat(now);
        was_doubted
    });
    assert!(false_alarms.count() < 40);
}

#[test]
fn heartbeat_with_a_time_far_ahead_does_not_hide_a_later_crash() {
    let second = Duration::from_secs(1);
    let (mut monitor, _) = regular(second, 200, strict(second));
    for now in [86_400_000, 202_000, 203_000] {
        monitor.handle_heartbeat(at(now));
    }
    let deadline = monitor.deadline(Phi::new(8));
    assert!(
        (at(204_350)..at(204_400)).contains(&deadline),
        "{deadline:?}"
    );
}

/// Counting mistakes would take 10^9 heartbeats, so this adds up the probability of each one.
#[slow]
#[test]
fn error_of_the_learned_deviation_does_not_multiply_false_positives() {
    const BEATS: u32 = 300_000;
    const LEVELS: [u8; 5] = [1, 3, 5, 8, 12];
    let mut chance = Jitter::new(1);
    let mut uniform = || (chance.below(1 << 53) as f64 + 0.5) / (1_u64 << 53) as f64;
    let tails: Vec<_> = (0..=300)
        .map(|step| exact(f64::from(step) / 20.0))
        .collect();
    let mut monitor = Monitor::new(at(0), strict(Duration::from_secs(1)));
    let (mut now, mut mistakes) = (at(0), [0.0; LEVELS.len()]);
    for _ in 0..BEATS {
        let normal = (-2.0 * uniform().ln()).sqrt() * (std::f64::consts::TAU * uniform()).cos();
        now = now.saturating_add(Duration::from_micros((1e6 + 1e5 * normal) as u64));
        monitor.handle_heartbeat(now);
        for (level, sum) in LEVELS.into_iter().zip(&mut mistakes) {
            let wait = monitor.deadline(Phi::new(level)).saturating_since(now);
            // In twentieths of the true deviation, rounded down.
            let steps = wait.as_micros().saturating_sub(1_000_000) / 5_000;
            *sum += 10_f64.powf(f64::from(level) - tails[steps.min(300) as usize]);
        }
    }
    // As multiples of the rate that each level promises.
    let ratios = mistakes.map(|sum| sum / f64::from(BEATS));
    assert!(
        ratios[..4].iter().all(|it| (0.1..1.0).contains(it)),
        "{ratios:?}"
    );
    assert!((2.0..10.0).contains(&ratios[4]), "{ratios:?}");
}

/// How often Φ reaches 8 with the defaults, in 2,000 heartbeats with a jitter of 1 %.
fn false_alarms(interval: Duration, lost_percent: u64) -> usize {
    let mut chance = Jitter::new(5);
    let mut monitor = Monitor::new(Instant::ZERO, Config::new(interval));
    let micros = interval.as_micros();
    let is_false_alarm = |beat: &u64| {
        let now = Instant::from_micros(beat * micros + chance.below(micros / 100));
        if chance.below(100) < lost_percent {
            return false;
        }
        let is_suspected = monitor.phi(now) >= Phi::new(8);
        monitor.handle_heartbeat(now);
        is_suspected
    };
    (1..=2_000).filter(is_false_alarm).count()
}

#[test]
fn sender_with_hours_between_heartbeats_is_trusted() {
    for hours in [2, 24, 24 * 30] {
        assert_eq!(false_alarms(Duration::from_secs(hours * 3_600), 0), 0);
    }
}

#[test]
fn lost_heartbeat_is_no_failure_by_default() {
    assert_eq!(false_alarms(Duration::from_secs(1), 1), 0);
}

#[test]
fn dead_sender_is_suspected_within_six_intervals_by_default() {
    for interval in [1, 60, 7_200, 86_400].map(Duration::from_secs) {
        for beats in [0, 100] {
            let (monitor, last) = regular(interval, beats, Config::new(interval));
            let now = last.saturating_add(interval.saturating_mul(6));
            assert!(monitor.phi(now) >= Phi::new(8), "{interval:?}");
        }
    }
}
