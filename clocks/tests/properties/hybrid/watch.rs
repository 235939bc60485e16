//! `Watch`: detecting steps of the local physical clock.

use clocks::hybrid::{Clock, Jump, Watch};
use clocks::{Duration, Instant};
use proptest::prelude::*;

use super::{at, limits};

const fn since_start(micros: u64) -> Instant {
    Instant::from_micros(micros)
}

const fn by(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

/// Without a `Watch`, no limit detects that the device's own clock is a year ahead.
#[test]
fn local_clock_jump_is_detected_before_issuing() {
    let (wall, jump_micros) = (1_000, 31_556_952_000_000);
    let mut watch = Watch::new(by(10), since_start(50), at(wall));
    let mut clock = Clock::<12>::new(limits(0, 0));
    assert!(clock.clone().tick(at(wall + 100 + jump_micros)).is_ok());
    let checked = watch.check(since_start(150), at(wall + 100 + jump_micros));
    assert_eq!(checked, Err(Jump::Ahead(by(jump_micros))));

    // The error persists.
    let checked = watch.check(since_start(200), at(wall + 150 + jump_micros));
    assert_eq!(checked, Err(Jump::Ahead(by(jump_micros))));
    // The check passes again once the clock is corrected or trusted.
    let mut set_right = watch.clone();
    assert_eq!(set_right.check(since_start(250), at(wall + 200)), Ok(()));
    watch.trust(since_start(250), at(wall + 200 + jump_micros));
    assert_eq!(
        watch.check(since_start(300), at(wall + 250 + jump_micros)),
        Ok(())
    );
    assert!(clock.tick(at(wall + 250 + jump_micros)).is_ok());
}

proptest! {
    #[test]
    fn jump_is_the_difference_between_the_clocks(
        passed in 0..1_000_u64,
        shown in 0..3_000_u64,
        tolerance in 0..50_u64,
    ) {
        let start = Watch::new(by(tolerance), since_start(7), at(1_000));
        let mut watch = start.clone();
        let (expected, now) = (1_000 + passed, since_start(7 + passed));
        let jump = if shown > expected + tolerance {
            Err(Jump::Ahead(by(shown - expected)))
        } else if shown + tolerance < expected {
            Err(Jump::Back(by(expected - shown)))
        } else {
            Ok(())
        };
        prop_assert_eq!(watch.check(now, at(shown)), jump);
        let after = if jump.is_ok() { Watch::new(by(tolerance), now, at(shown)) } else { start };
        prop_assert_eq!(watch, after);
    }
}

/// Covers the invariant `time_never_runs_back`. If the earlier reading were kept, the time since
/// then would count twice, and a correct clock would appear to have been set back.
#[test]
fn earlier_now_counts_as_the_last_one_seen() {
    let mut watch = Watch::new(by(1), since_start(100), at(1_000));
    assert_eq!(watch.check(since_start(40), at(1_000)), Ok(()));
    assert_eq!(watch.check(since_start(110), at(1_010)), Ok(()));
    watch.trust(since_start(50), at(5_000));
    assert_eq!(watch.check(since_start(110), at(5_000)), Ok(()));
}

/// The tolerance applies between consecutive checks, so drift may accumulate.
#[test]
fn slow_drift_is_no_jump() {
    let mut watch = Watch::new(by(1), since_start(0), at(0));
    for second in 1..1_000 {
        assert_eq!(
            watch.check(since_start(second * 1_000_000), at(second * 1_000_001)),
            Ok(())
        );
    }
}

#[test]
fn trust_accepts_a_monotonic_clock_that_started_again() {
    let mut watch = Watch::new(by(1), since_start(86_400_000_000), at(1_000));
    assert!(watch.check(since_start(100), at(1_100)).is_err());
    watch.trust(since_start(100), at(1_100));
    assert_eq!(watch.check(since_start(200), at(1_200)), Ok(()));
}

#[test]
fn step_of_exactly_the_tolerance_is_no_jump() {
    for (wall, expected) in [
        (1_089, Err(Jump::Back(by(11)))),
        (1_090, Ok(())),
        (1_110, Ok(())),
        (1_111, Err(Jump::Ahead(by(11)))),
    ] {
        let mut watch = Watch::new(by(10), since_start(0), at(1_000));
        assert_eq!(watch.check(since_start(100), at(wall)), expected);
    }
}

#[test]
fn trust_ignores_a_reading_up_to_ten_seconds_behind() {
    let latest = 10_000_005;
    for (now, kept) in [(4, 4), (5, latest), (latest + 1, latest + 1)] {
        let mut watch = Watch::new(by(1), since_start(latest), at(0));
        watch.trust(since_start(now), at(7));
        assert_eq!(watch, Watch::new(by(1), since_start(kept), at(7)));
    }
}
