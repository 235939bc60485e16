//! Tests of the quality of service, and of the pitfalls of simple timeouts.

use clocks::Jitter;
use membership_core::heartbeat::{Monitor, Network, Quality, Schedule};
use membership_core::{Duration, Instant};

use crate::awake::at;

const NETWORK: Network = Network {
    lost_ppm: 100_000,
    deviation: Duration::from_millis(10),
};

/// The paper's lower bound on the mean time between false positives, in floating point.
fn recurrence(interval: f64, within: f64, network: Network) -> f64 {
    let lost = f64::from(network.lost_ppm) / 1e6;
    let variance = (network.deviation.as_micros() as f64).powi(2);
    let chances = (within / interval).ceil() as u64 - 1;
    let factor = |nth: u64| {
        let left = (within - nth as f64 * interval).powi(2);
        (variance + left) / (variance + lost * left)
    };
    interval * (1..=chances).map(factor).product::<f64>()
}

#[test]
fn schedule_has_the_longest_interval_that_is_enough() {
    let mut chance = Jitter::new(1);
    let mut found = 0;
    for _ in 0..2_000 {
        let bits = 14 + chance.below(20);
        let within = 10_000 + chance.below(1 << bits);
        let quality = Quality {
            detection_max: Duration::from_micros(within),
            between_mistakes: Duration::from_secs(1 + (1 << chance.below(24))),
        };
        let network = Network {
            lost_ppm: chance.below(300_000) as u32,
            deviation: Duration::from_micros(within >> chance.below(16)),
        };
        let within = (within / 64 * 64) as f64;
        let enough = |parts: u64| {
            let interval = (within as u64 / 64 * parts) as f64;
            recurrence(interval, within, network) / quality.between_mistakes.as_micros() as f64
        };
        match Schedule::new(quality, network) {
            Some(schedule) => {
                found += 1;
                let parts = schedule.interval.as_micros() / (within as u64 / 64);
                // The integer arithmetic has a small error, on the safe side.
                assert!(
                    enough(parts) >= 0.98,
                    "{quality:?} {network:?} {schedule:?}"
                );
                assert!(
                    (parts + 1..64).all(|more| enough(more) < 1.02),
                    "{quality:?} {network:?} {schedule:?}"
                );
            }
            None => assert!(
                (1..64).all(|parts| enough(parts) < 1.02),
                "{quality:?} {network:?}"
            ),
        }
    }
    assert!(found > 500, "{found}");
}

/// Measures the mean time between false positives, with mostly short and occasionally long delays.
fn measure(sends: Duration, schedule: Schedule, network: Network) -> u64 {
    const BEATS: u32 = 400_000;
    let mut chance = Jitter::new(7);
    let mut monitor = Monitor::new(at(0), schedule);
    let (mut mistakes, mut latest) = (0, at(0));
    for number in 1..BEATS {
        if chance.below(1_000_000) < network.lost_ppm.into() {
            continue;
        }
        let sent = at(0).saturating_add(sends.saturating_mul(number.into()));
        // A geometric distribution, whose standard deviation is about its mean.
        let unit = network.deviation.saturating_div(8);
        let units = (0..).take_while(|_| chance.below(9) > 0).count() as u64;
        let came = sent.saturating_add(unit.saturating_mul(units)).max(latest);
        mistakes += u64::from(came >= monitor.deadline());
        latest = came;
        monitor.handle_heartbeat(came, number);
    }
    latest.saturating_since(at(0)).as_micros() / u64::max(mistakes, 1)
}

#[slow]
#[test]
fn promised_quality_is_kept() {
    for (detection, between) in [(1_000, 20), (1_000, 100), (3_000, 400)] {
        let quality = Quality {
            detection_max: Duration::from_millis(detection),
            between_mistakes: Duration::from_secs(between),
        };
        let schedule = Schedule::new(quality, NETWORK).unwrap();
        assert_eq!(
            schedule.interval.saturating_add(schedule.allowance),
            quality.detection_max
        );
        let measured = measure(schedule.interval, schedule, NETWORK);
        assert!(
            measured >= quality.between_mistakes.as_micros(),
            "{schedule:?}: {measured}"
        );
        // The same measurement shows that a third of the allowance is too little.
        let hasty = Schedule {
            allowance: schedule.allowance.saturating_div(3),
            ..schedule
        };
        assert!(measure(schedule.interval, hasty, NETWORK) < quality.between_mistakes.as_micros());
    }
}

#[test]
fn network_that_is_too_bad_gets_no_schedule() {
    let quality = Quality {
        detection_max: Duration::from_millis(10),
        between_mistakes: Duration::from_secs(86_400),
    };
    assert_eq!(Schedule::new(quality, NETWORK), None);
    assert_eq!(
        Schedule::new(
            Quality {
                detection_max: Duration::ZERO,
                ..quality
            },
            NETWORK
        ),
        None
    );
    let all_lost = Network {
        lost_ppm: 1_000_000,
        ..NETWORK
    };
    assert_eq!(
        Schedule::new(
            Quality {
                detection_max: Duration::MAX,
                ..quality
            },
            all_lost
        )
        .map(|it| it.interval > Duration::ZERO),
        Some(true)
    );
}

const SCHEDULE: Schedule = Schedule {
    interval: Duration::from_millis(100),
    allowance: Duration::from_millis(150),
};

/// A monitor that expects heartbeat 11 at 1,100 ms.
fn steady() -> Monitor {
    let mut monitor = Monitor::new(at(0), SCHEDULE);
    (0..=10).for_each(|number| monitor.handle_heartbeat(at(100 * u64::from(number)), number));
    assert_eq!(monitor.deadline(), at(1_250));
    monitor
}

/// With a timer that restarts, a late heartbeat would delay the detection of a crash right after
/// it.
#[test]
fn late_heartbeat_does_not_put_off_the_next_deadline() {
    let mut monitor = steady();
    monitor.handle_heartbeat(at(1_180), 11);
    assert_eq!(monitor.deadline(), at(1_360));
}

#[test]
fn old_and_doubled_heartbeats_say_nothing() {
    let mut monitor = steady();
    for number in [10, 3, 0] {
        monitor.handle_heartbeat(at(1_090), number);
    }
    assert_eq!(monitor, steady());
}

#[test]
fn sender_that_starts_again_is_believed() {
    let mut monitor = steady();
    monitor.handle_heartbeat(at(5_000), 0);
    assert_eq!(monitor.deadline(), at(5_250));
    monitor.handle_heartbeat(at(5_100), 1);
    assert_eq!(monitor.deadline(), at(5_350));
}

#[test]
fn numbers_go_on_at_zero() {
    let mut monitor = Monitor::new(at(0), SCHEDULE);
    monitor.handle_heartbeat(at(50), u32::MAX);
    monitor.handle_heartbeat(at(250), 1);
    assert_eq!(monitor.deadline(), at(500));
}

#[test]
fn time_that_runs_back_does_no_harm() {
    let mut monitor = steady();
    monitor.handle_heartbeat(Instant::ZERO, 11);
    monitor.handle_heartbeat(at(1_200), 12);
    assert_eq!(monitor.deadline(), at(1_450));
}

#[test]
fn heartbeat_with_a_time_far_ahead_does_not_hide_a_later_crash() {
    let mut monitor = steady();
    monitor.handle_heartbeat(at(86_400_000), 11);
    monitor.handle_heartbeat(at(1_200), 12);
    assert_eq!(monitor.deadline(), at(1_450));
}

#[test]
fn sender_that_restarts_without_a_gap_is_never_taken_for_dead() {
    for allowance in [20, 100, 110, 140, 250, 1_000].map(Duration::from_millis) {
        // The time from the last heartbeat before the restart to the first one after it.
        for gap in [1, 50, 99, 100] {
            let mut monitor = Monitor::new(
                at(0),
                Schedule {
                    allowance,
                    ..SCHEDULE
                },
            );
            let before = (1..100).map(|number| (100 * u64::from(number), number));
            let after = (0..100).map(|number| {
                let delay = u64::from(number % 2) * 15;
                (9_900 + gap + 100 * u64::from(number) + delay, number)
            });
            for (now, number) in before.chain(after) {
                assert!(at(now) < monitor.deadline(), "{allowance:?} {gap} {now}");
                monitor.handle_heartbeat(at(now), number);
            }
        }
    }
}

#[test]
fn repeated_heartbeat_does_not_delay_the_detection_of_a_crash() {
    let mut monitor = steady();
    monitor.handle_heartbeat(at(1_249), 10);
    assert_eq!(monitor, steady());
    monitor.handle_heartbeat(at(1_250), 10);
    assert_eq!(monitor.deadline(), at(1_500));
}
