//! Checks the duty cycle limiter against a model that records every frame.

use clocks::{Duration, Instant};
use proptest::prelude::*;
use transports::duty_cycle::DutyCycle;

const HOUR: u64 = 3_600_000_000;
const MINUTE: u64 = 60_000_000;
const AIRTIME_MAX: u64 = 3_000_000;

/// The start and the airtime of every frame that was sent.
#[derive(Default)]
struct Memory(Vec<(u64, u64)>);

impl Memory {
    /// The airtime used in this hour.
    fn used(&self, hour: u64) -> u64 {
        let overlap = |(start, airtime): &(u64, u64)| {
            let end = (start + airtime).min(hour + HOUR);
            end.saturating_sub(*start.max(&hour))
        };
        self.0.iter().map(overlap).sum()
    }

    /// The earliest start of a frame that keeps the hour ending with it within the limit.
    fn next(&self, now: u64, airtime: u64, hourly: u64) -> u64 {
        let fits = |start: u64| {
            let hour = (start + airtime).saturating_sub(HOUR);
            self.used(hour) + airtime <= hourly
        };
        let (mut too_early, mut early_enough) = (now, now + HOUR);
        if fits(now) {
            return now;
        }
        while early_enough - too_early > 1 {
            let middle = too_early.midpoint(early_enough);
            *(if fits(middle) {
                &mut early_enough
            } else {
                &mut too_early
            }) = middle;
        }
        early_enough
    }
}

fn traffic() -> impl Strategy<Value = Vec<(u64, u64)>> {
    let pause = prop_oneof![0..2 * MINUTE, 0..HOUR, Just(0)];
    prop::collection::vec((pause, 1_000..=AIRTIME_MAX), 1..200)
}

proptest! {
    /// A sender that transmits as early as allowed stays within the limit in every hour, and is not
    /// delayed needlessly.
    #[test]
    fn no_hour_has_too_much_and_no_frame_waits_in_vain(traffic in traffic(), share in 1..100_u16) {
        let hourly = u64::from(share) * HOUR / 1000;
        let mut account = DutyCycle::per_mille(share).after_silent_hour();
        let mut memory = Memory::default();
        let mut now = 0;
        for (pause, airtime) in traffic {
            now += pause;
            let duration = Duration::from_micros(airtime);
            let start = account.next(Instant::from_micros(now), duration).expect("shorter than an hour's share");
            let exact = memory.next(now, airtime, hourly);
            prop_assert!(start.as_micros() <= exact + MINUTE + 2 * AIRTIME_MAX, "{start:?} instead of {exact}");
            account.record(start, duration);
            memory.0.push((start.as_micros(), airtime));
            now = start.as_micros() + airtime;
        }
        // The fullest hour begins with a frame or ends with one.
        for (start, airtime) in &memory.0 {
            for hour in [*start, (start + airtime).saturating_sub(HOUR)] {
                prop_assert!(memory.used(hour) <= hourly, "{} of {hourly}", memory.used(hour));
            }
        }
    }

    /// A start may come at any reading of the clock.
    #[test]
    fn first_hour_has_its_share_of_the_time_so_far(
        traffic in traffic(), share in 1..100_u16, began in 0..100 * HOUR,
    ) {
        let mut account = DutyCycle::per_mille(share);
        account.next(Instant::from_micros(began), Duration::ZERO);
        let (mut now, mut used) = (began, 0);
        for (pause, airtime) in traffic {
            now += pause / 100;
            used += airtime;
            let earned = began + (used * 1000).div_ceil(share.into());
            if earned.max(now) >= began + HOUR {
                break;
            }
            let duration = Duration::from_micros(airtime);
            let start = account.next(Instant::from_micros(now), duration).unwrap();
            prop_assert_eq!(start.as_micros(), earned.max(now));
            account.record(start, duration);
            now = start.as_micros() + airtime;
        }
    }
}

#[test]
fn frame_longer_than_an_hours_share_is_never_sent() {
    let mut account = DutyCycle::per_mille(1).after_silent_hour();
    let now = Instant::from_micros(5);
    assert_eq!(account.next(now, Duration::from_millis(3_600)), Some(now));
    assert_eq!(account.next(now, Duration::from_millis(3_601)), None);
}
