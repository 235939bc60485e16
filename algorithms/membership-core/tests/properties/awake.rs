//! Tests of the pause-free clock.

use membership_core::heartbeat::{self, Schedule};
use membership_core::phi::{self, Phi};
use membership_core::{Awake, Duration, Instant};
use proptest::prelude::*;

pub(crate) fn at(millis: u64) -> Instant {
    Instant::ZERO.saturating_add(Duration::from_millis(millis))
}

proptest! {
    #[test]
    fn time_never_runs_back(reads in prop::collection::vec((0..5_000u64, 0..5_000u64), 0..40)) {
        let mut awake = Awake::new(at(100), Duration::from_millis(20));
        let mut before = at(100);
        for (now, due) in reads {
            let after = awake.pass(at(now), at(due));
            prop_assert!(after >= before && after == awake.now());
            before = after;
        }
    }
}

/// Otherwise a loop on a slow machine would never detect a failure.
#[test]
fn always_late_loop_makes_progress() {
    let mut awake = Awake::new(at(0), Duration::from_millis(20));
    let mut now = 0;
    for _ in 0..20 {
        now += 5_000;
        awake.pass(
            at(now),
            awake.now().saturating_add(Duration::from_millis(100)),
        );
    }
    assert_eq!(awake.now(), at(1_000));
}

/// Pauses are excluded however close together they are, if the loop ran longer than its tolerance
/// in between.
#[test]
fn each_pause_is_forgiven() {
    let mut awake = Awake::new(at(0), Duration::from_millis(20));
    for minute in (60_000..600_000).step_by(60_000) {
        let due = awake.now().saturating_add(Duration::from_millis(100));
        let before = awake.now();
        assert_eq!(awake.pass(at(minute), due), before);
        // It goes on with its work, and nothing is due.
        awake.pass(at(minute + 30), Instant::MAX);
    }
}

/// A process that was suspended for a minute checks the clock before it reads its queued
/// heartbeats.
#[test]
fn local_pause_is_not_peer_silence() {
    let (interval, allowance) = (Duration::from_millis(100), Duration::from_millis(200));
    let mut awake = Awake::new(at(0), Duration::from_millis(20));
    let mut strict = heartbeat::Monitor::new(
        at(0),
        Schedule {
            interval,
            allowance,
        },
    );
    let mut learning = phi::Monitor::new(at(0), phi::Config::new(interval));
    for number in 1..50 {
        let now = awake.pass(at(100 * u64::from(number)), Instant::MAX);
        strict.handle_heartbeat(now, number);
        learning.handle_heartbeat(now);
    }
    let due = strict.deadline().min(learning.deadline(Phi::new(8)));
    let now = awake.pass(at(65_000), due);
    assert!(now < strict.deadline() && learning.phi(now) < Phi::new(1));
    // The same without the correction: both would be wrong.
    assert!(at(65_000) >= strict.deadline() && learning.phi(at(65_000)) == Phi::MAX);
}

#[test]
fn time_continues_after_a_reading_far_ahead() {
    let day = at(86_400_000);
    // The jump counts as a pause if something was due, and as time that has passed if nothing was.
    for (wrong, due, counted) in [
        (day, at(200), at(100)),
        (day, Instant::MAX, day),
        (Instant::MAX, Instant::MAX, at(100)),
    ] {
        let mut awake = Awake::new(at(100), Duration::from_millis(20));
        let after = |millis| counted.saturating_add(Duration::from_millis(millis));
        assert_eq!(awake.pass(wrong, due), counted);
        assert_eq!(awake.pass(at(110), after(100)), counted);
        assert_eq!(awake.alarm(after(100)), at(111));
        assert_eq!(awake.pass(at(111), after(100)), counted);
        assert_eq!(awake.alarm(after(100)), at(211));
        assert_eq!(awake.alarm(Instant::MAX), Instant::MAX);
        assert_eq!(awake.pass(at(211), after(100)), after(100));
        assert_eq!(awake.alarm(after(40)), at(151));
    }
}
