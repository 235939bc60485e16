//! The HLC algorithm and its limits: exhaustive tests on small fields, and known pitfalls.

use core::num::NonZeroU32;

use clocks::Duration;
use clocks::hybrid::{Clock, Limits, ObserveError, RunError, TickError, Time};
use proptest::prelude::*;

use super::paper::Paper;
use super::{UNLIMITED, at, limits};

/// The result of the paper's algorithm after `last`, with counter overflow carried and the limits
/// applied.
fn expected<const LOGICAL: u32>(
    last: Time<LOGICAL>,
    now: u64,
    remote: Time<LOGICAL>,
    limits: Limits,
) -> Result<Time<LOGICAL>, ObserveError> {
    let pt = u128::from(now);
    let accept_ahead = u128::from(limits.accept_ahead.as_micros());
    let mint_ahead = u128::from(limits.mint_ahead.as_micros());
    if Paper::of(remote).l > pt + accept_ahead {
        let ahead = remote.wall().saturating_since(at(now));
        return Err(ObserveError::TooFarAhead { ahead });
    }
    let Paper { l, c } = Paper::of(last).receive(pt, Paper::of(remote));
    let (l, c) = (l + (c >> LOGICAL), c % (1 << LOGICAL));
    if l > Time::<LOGICAL>::HORIZON.as_micros().into() {
        Err(TickError::Horizon.into())
    } else if l > pt + mint_ahead {
        let retry_at = at((l - mint_ahead).try_into().unwrap());
        Err(TickError::Exhausted { retry_at }.into())
    } else {
        Ok(Time::from_bits(((l << LOGICAL) + c).try_into().unwrap()))
    }
}

/// All pairs of 6-bit timestamps with all 4-bit physical times, at both ends of the range.
#[test]
fn every_case_of_six_bits_is_as_in_the_paper() {
    let horizon = Time::<2>::HORIZON.as_micros();
    let (mut minted, mut too_far, mut exhausted, mut ended) = (0, 0, 0, 0);
    for (bits, walls) in [(0, 0), (u64::MAX - 63, horizon - 15)] {
        for limits in [
            limits(0, 0),
            limits(3, 1),
            limits(1, 3),
            limits(5, 5),
            UNLIMITED,
        ] {
            for case in 0..64 * 64 * 18 {
                let last = Time::from_bits(bits + case % 64);
                let remote = Time::from_bits(bits + case / 64 % 64);
                let now = walls + case / 64 / 64;
                let before = Clock::<2>::restore(limits, last);
                let mut clock = before.clone();
                let result = clock.observe(at(now), remote);
                assert_eq!(
                    result,
                    expected(last, now, remote, limits),
                    "{before:?} {now} {remote:?}"
                );
                match result {
                    Ok(time) => {
                        assert!(time > last && time > remote && clock.last() == time);
                        minted += 1;
                        continue;
                    }
                    Err(ObserveError::TooFarAhead { .. }) => too_far += 1,
                    Err(ObserveError::Tick(TickError::Exhausted { .. })) => exhausted += 1,
                    Err(ObserveError::Tick(TickError::Horizon)) => ended += 1,
                }
                assert_eq!(clock, before);
            }
        }
    }
    assert!(minted > 0 && too_far > 0 && exhausted > 0 && ended > 0);
}

/// All pairs of 6-bit counters, with the three physical times in any order and up to 3 apart.
#[test]
fn every_pair_of_counters_of_six_bits_is_as_in_the_paper() {
    for limits in [limits(0, 0), limits(3, 1), UNLIMITED] {
        for case in 0..64 * 64 * 4 * 4 * 4_u64 {
            let (counters, walls) = (case % 4_096, case / 4_096);
            let last = Time::<6>::from_bits(walls % 4 * 64 + counters % 64);
            let remote = Time::from_bits(walls / 4 % 4 * 64 + counters / 64);
            let now = walls / 16;
            let mut clock = Clock::restore(limits, last);
            let received = clock.observe(at(now), remote);
            assert_eq!(
                received,
                expected(last, now, remote, limits),
                "{last:?} {now} {remote:?}"
            );
            // A local event is equivalent to receiving the zero timestamp.
            if remote == Time::ZERO {
                let mut clock = Clock::restore(limits, last);
                let minted = clock.tick(at(now)).map_err(ObserveError::from);
                assert_eq!(minted, received, "{last:?} {now}");
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Call {
    Tick,
    Observe(u64),
    Run(u32),
}

fn calls() -> impl Strategy<Value = Vec<(u64, Call)>> {
    let call = prop_oneof![
        Just(Call::Tick),
        (0..200_u64).prop_map(Call::Observe),
        (1..40_u32).prop_map(Call::Run),
    ];
    prop::collection::vec((0..40_u64, call), 1..60)
}

proptest! {
    /// Covers the invariants `time_never_runs_back` and `no_change_on_error`, with jumping physical
    /// clocks.
    #[test]
    fn time_never_runs_back(calls in calls(), accept_ahead in 0..20_u64, mint_ahead in 0..20_u64) {
        let mut clock = Clock::<2>::new(limits(accept_ahead, mint_ahead));
        let mut last = Time::ZERO;
        for (now, call) in calls {
            let before = clock.clone();
            let minted = match call {
                Call::Tick => clock.tick(at(now)).map(|time| vec![time]).ok(),
                Call::Observe(bits) => {
                    let remote = Time::from_bits(bits);
                    let time = clock.observe(at(now), remote).ok();
                    prop_assert!(time.is_none_or(|time| time > remote));
                    time.map(|time| vec![time])
                }
                Call::Run(count) => clock.tick_run(at(now), NonZeroU32::new(count).unwrap()).ok().map(|run| {
                    assert_eq!(run.len(), usize::try_from(count).unwrap());
                    run.collect()
                }),
            };
            if minted.is_none() {
                prop_assert_eq!(&clock, &before);
            }
            for time in minted.into_iter().flatten() {
                prop_assert!(time > last);
                prop_assert!(time.wall() >= at(now) && time.wall() <= at(now + mint_ahead));
                last = time;
            }
            prop_assert_eq!(clock.last(), last);
        }
    }

    #[test]
    fn run_equals_repeated_ticks(last in 0..100_u64, now in 0..40_u64, count in 1..60_u32, mint_ahead in 0..20_u64) {
        let mut clock = Clock::<2>::restore(limits(0, mint_ahead), Time::from_bits(last));
        let mut one_by_one = clock.clone();
        let ticks: Result<Vec<_>, _> = (0..count).map(|_| one_by_one.tick(at(now))).collect();
        let count = NonZeroU32::new(count).unwrap();
        match clock.tick_run(at(now), count) {
            Ok(run) => prop_assert_eq!(Ok(run.collect()), ticks),
            Err(RunError::TooLong) => {
                prop_assert!(ticks.is_err());
                // It fails at any later time too.
                prop_assert_eq!(clock.tick_run(at(1_000), count), Err(RunError::TooLong));
            }
            Err(RunError::Tick(TickError::Exhausted { retry_at })) => {
                prop_assert!(ticks.is_err());
                let just_before = at(retry_at.as_micros() - 1);
                prop_assert!(clock.tick_run(just_before, count).is_err());
                prop_assert!(clock.tick_run(retry_at, count).is_ok());
            }
            Err(RunError::Tick(TickError::Horizon)) => prop_assert!(false),
        }
    }
}

/// A run is ordered at the time of its reservation, before any message observed later.
#[test]
fn run_is_ordered_before_a_message_observed_later() {
    let mut clock = Clock::<12>::new(limits(10, 10));
    let mut run = clock.tick_run(at(5), NonZeroU32::MIN).unwrap();
    let cause = Time::first_at(at(9)).unwrap();
    let received = clock.observe(at(5), cause).unwrap();
    assert!(run.next().unwrap() < cause && received > cause);
}

/// A pitfall: a new clock that is treated as having issued a timestamp can tie with the message.
#[test]
fn no_tie_on_a_fresh_clock() {
    let full: Time = Time::from_bits((7 << 12) | 0xfff);
    let mut clock = Clock::new(limits(10, 10));
    assert_eq!(clock.observe(at(7), full), Ok(Time::from_bits(8 << 12)));
    let mut clock: Clock = Clock::new(limits(10, 10));
    assert!(clock.tick(at(0)).unwrap() > Time::ZERO);
}

/// A pitfall: a full counter that panics, stops, or carries without a limit.
#[test]
fn logical_overflow_carries_within_the_limit_and_then_ends() {
    let mut clock = Clock::<12>::new(limits(0, 1));
    let mut last = Time::ZERO;
    for count in 0..2 * 4_096 {
        let time = clock.tick(at(5)).unwrap();
        assert_eq!(time.bits(), (5 << 12) + count);
        last = time;
    }
    assert_eq!(last.wall(), at(6));
    assert_eq!(
        clock.tick(at(5)),
        Err(TickError::Exhausted { retry_at: at(6) })
    );
    assert_eq!(clock.last(), last);
    assert_eq!(clock.tick(at(6)), Ok(Time::from_bits(7 << 12)));
}

/// A pitfall: comparing `|l - pt|` rejects delayed messages for being old.
#[test]
fn old_stamps_are_never_refused() {
    let mut clock = Clock::<12>::new(limits(0, 0));
    let now = at(1 << 40);
    assert_eq!(
        clock.observe(now, Time::from_bits(1)),
        Ok(Time::first_at(now).unwrap())
    );
}

/// A pitfall: one limit for peers, for the clock's own headroom and for its physical clock. Here
/// the first two are independent, and `Watch` has the third.
#[test]
fn accept_ahead_and_mint_ahead_are_independent() {
    let ahead = |micros: u64| Time::<12>::first_at(at(1_000 + micros)).unwrap();
    // Strict with peers, but with headroom for a physical clock that is set back.
    let mut clock = Clock::new(limits(10, 500));
    let too_far = ObserveError::TooFarAhead {
        ahead: Duration::from_micros(11),
    };
    assert_eq!(clock.observe(at(1_000), ahead(11)), Err(too_far));
    assert!(clock.observe(at(1_000), ahead(10)).is_ok());
    assert!(clock.tick(at(600)).is_ok());
    // The reverse: a valid timestamp that cannot be followed yet succeeds at `retry_at`.
    let mut clock = Clock::new(limits(500, 10));
    let retry_at = at(1_290);
    let exhausted = TickError::Exhausted { retry_at };
    assert_eq!(clock.observe(at(1_000), ahead(300)), Err(exhausted.into()));
    assert!(clock.tick(at(1_000)).is_ok());
    assert!(clock.observe(retry_at, ahead(300)).is_ok());
}

/// A pitfall: other layouts wrap, some of them in 2036 and 2106.
#[test]
fn horizon_of_the_layout_is_an_error() {
    const YEAR: u64 = 31_556_952_000_000;
    assert_eq!(Time::<12>::HORIZON.as_micros() / YEAR, 142);
    assert_eq!(Time::<12>::HORIZON, at(u64::MAX >> 12));
    for beyond in [Time::<12>::HORIZON.as_micros() + 1, 1 << 63, u64::MAX] {
        for last in [Time::ZERO, Time::from_bits(u64::MAX)] {
            let before = Clock::<12>::restore(UNLIMITED, last);
            let mut clock = before.clone();
            assert_eq!(clock.tick(at(beyond)), Err(TickError::Horizon));
            assert_eq!(clock, before);
            assert_eq!(Time::<12>::first_at(at(beyond)), None);
        }
    }
    let mut clock = Clock::<12>::new(UNLIMITED);
    assert_eq!(
        clock.tick(Time::<12>::HORIZON).unwrap().wall(),
        Time::<12>::HORIZON
    );
}

#[test]
fn latest_wall_time_is_beyond_the_horizon_even_without_limits() {
    let mut clock = Clock::<16>::new(UNLIMITED);
    assert_eq!(clock.tick(at(u64::MAX)), Err(TickError::Horizon));
}
