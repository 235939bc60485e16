//! `Exchange` and `Path` against a simulated true time, which every estimate must cover.

use clocks::bounded::{Clock, Drift, Interval};
use clocks::sync::{Path, TooFast, cristian::Exchange};
use clocks::{Duration, Estimate, Instant, Offset, WallTime};
use proptest::prelude::*;

use crate::bounded::truth::SimTime;
use crate::sync::path_in_micros;

const fn micros(micros: u64) -> Duration {
    Duration::from_micros(micros)
}

/// Queries a correct server, with one-way delays of `there` and `back` nanoseconds.
fn ask(sim: &mut SimTime, there: u64, back: u64, wander: i8) -> Exchange {
    let sent = sim.local(0);
    sim.pass(there, |_| wander);
    let server = sim.truth().into();
    sim.pass(back, |_| wander);
    let received = sim.local(0);
    Exchange {
        sent,
        server,
        received,
    }
}

fn exchange(sent: u64, server: u64, received: u64) -> Exchange {
    Exchange {
        sent: Instant::from_micros(sent),
        server: WallTime::from_micros(server).into(),
        received: Instant::from_micros(received),
    }
}

/// Both clients see the same three timestamps, although their offsets differ by 8 ms.
#[test]
fn asymmetry_is_invisible_and_must_be_declared() {
    let drift = Drift::from_ppb(0);
    let mut slow_there = SimTime::new(1_000_000, &[(50_000, 0)]);
    let mut slow_back = SimTime::new(1_008_000, &[(50_000, 0)]);
    let exchange = ask(&mut slow_there, 9_000_000, 1_000_000, 0);
    assert_eq!(exchange, ask(&mut slow_back, 1_000_000, 9_000_000, 0));

    let estimate = |path| {
        exchange
            .estimate(path, drift)
            .unwrap()
            .carried_to(exchange.received, drift)
    };
    let holds = |path, sim: &SimTime| estimate(path).interval().contains(sim.truth());
    // The default path is safe, and so is a fully declared one.
    let mut path = Path::default();
    assert!(holds(path, &slow_there) && holds(path, &slow_back));
    path = path_in_micros(5_000, 8_000);
    assert!(holds(path, &slow_there) && holds(path, &slow_back));
    // Declaring the delay without the asymmetry makes both estimates wrong.
    path.asymmetry_max = micros(0);
    assert!(!holds(path, &slow_there) && !holds(path, &slow_back));
}

#[test]
fn known_delay_narrows_the_error() {
    let path = path_in_micros(400, 101);
    assert_eq!(path.one_way_min(), micros(349));
    let estimate = exchange(1_000, 8_000, 2_000)
        .estimate(path, Drift::from_ppb(0))
        .unwrap();
    assert_eq!(estimate.at, Instant::from_micros(1_000));
    assert_eq!(estimate.offset, Offset::from_micros(6_500));
    assert_eq!(estimate.error, micros(500 + 1 - 349));
}

#[test]
fn uncertainty_of_the_server_is_passed_on() {
    let mut asked = exchange(1_000, 8_000, 2_000);
    asked.server = Interval::around(WallTime::from_micros(8_000), micros(70));
    let estimate = asked.estimate(Path::default(), Drift::from_ppb(0)).unwrap();
    assert_eq!(estimate.offset, Offset::from_micros(6_500));
    assert_eq!(estimate.error, micros(500 + 1 + 70));
}

#[test]
fn impossible_exchange_is_refused() {
    let drift = Drift::from_ppb(50_000);
    let backward = exchange(2_000, 8_000, 1_000);
    assert_eq!(backward.estimate(Path::default(), drift), Err(TooFast));
    let path = path_in_micros(600, 0);
    assert_eq!(
        exchange(1_000, 8_000, 2_000).estimate(path, drift),
        Err(TooFast)
    );
}

/// The local clock was set back during the exchange. A wide server interval could hide that,
/// because the bounds would still be consistent.
#[test]
fn response_before_its_request_is_rejected_at_any_server_uncertainty() {
    let mut backward = exchange(2_000, 8_000_000, 1_000);
    backward.server = Interval::around(WallTime::from_micros(8_000_000), micros(1_000_000));
    let estimate = backward.estimate(Path::default(), Drift::from_ppb(50_000));
    assert_eq!(estimate, Err(TooFast));
}

/// A clock that ticks at 32,768 Hz can lag true time by almost one tick.
#[test]
fn coarse_clock_adds_one_tick_of_error() {
    const STEP: u64 = 31;
    let mut without = true;
    for phase in 0..STEP {
        let truth = 1_000_000 + phase;
        let local = |truth: u64| truth / STEP * STEP;
        let asked = exchange(local(truth), truth, local(truth + 100));
        let mut estimate = asked.estimate(Path::default(), Drift::from_ppb(0)).unwrap();
        for later in 100..200 {
            let now = Instant::from_micros(local(truth + later));
            let holds = |estimate: Estimate| {
                let carried = estimate.carried_to(now, Drift::from_ppb(0));
                carried
                    .interval()
                    .contains(WallTime::from_micros(truth + later))
            };
            without &= holds(estimate);
            estimate.error = estimate.error.saturating_add(micros(STEP));
            assert!(holds(estimate));
            estimate.error = estimate.error.saturating_sub(micros(STEP));
        }
    }
    assert!(!without);
}

#[test]
fn shortest_round_trip_is_kept_until_drift_outweighs_it() {
    let drift = Drift::from_ppb(100_000);
    let [short, long, later] =
        [(0, 1_000), (10_000, 20_000), (100_000_000, 100_010_000)].map(|(sent, received)| {
            exchange(sent, 0, received)
                .estimate(Path::default(), drift)
                .unwrap()
        });
    assert_eq!(short.better(long, drift), short);
    assert_eq!(long.better(short, drift), short);
    assert_eq!(later.better(short, drift), later);
    assert_eq!(short.better(later, drift), later);
    assert_eq!(long.better(long, drift), long);
}

/// The worst case has the minimum delay in one direction and extra delay in the other.
fn delays() -> impl Strategy<Value = [u64; 2]> {
    let delay = || prop_oneof![Just(0), 0..3_000_u64, 0..3_000_000_u64];
    [delay(), delay()]
}

proptest! {
    #[test]
    fn true_time_is_within_the_error(
        origin: u32,
        drift in prop_oneof![Just(0), 0..100_000_000_u32],
        min in prop_oneof![Just([0, 0]), [0..50_000_u64, 0..50_000_u64]],
        more in prop::collection::vec((delays(), any::<i8>()), 1..10),
    ) {
        let mut sim = SimTime::new(1 << 50, &[(origin.into(), drift)]);
        let drift = sim.drift(0);
        let asymmetry_max = min[0].abs_diff(min[1]).div_ceil(1_000);
        let path = path_in_micros((min[0] + min[1]) / 2_000, asymmetry_max);
        let mut clock = Clock::new(drift, Duration::MAX);
        let mut best = None;
        for (more, wander) in more {
            let exchange = ask(&mut sim, min[0] + more[0], min[1] + more[1], wander);
            let estimate = exchange.estimate(path, drift).unwrap();
            clock.synchronise(estimate);
            // Advance by less than a microsecond, so that only one of the two clocks may tick.
            sim.pass(700, |_| wander);
            best = best.map_or(Some(estimate), |best| Some(estimate.better(best, drift)));
            prop_assert!(clock.now(sim.local(0)).unwrap().contains(sim.truth()));
            let best = best.unwrap().carried_to(sim.local(0), drift);
            prop_assert!(best.interval().contains(sim.truth()));
            prop_assert!(best.error <= estimate.carried_to(best.at, drift).error);
        }
    }

    #[test]
    fn arbitrary_exchange_does_not_panic(sent: u64, server: u64, received: u64, delay: u64, asymmetry: u64, ppb: u32) {
        let path = Path { delay_min: micros(delay), asymmetry_max: micros(asymmetry) };
        if let Ok(estimate) = exchange(sent, server, received).estimate(path, Drift::from_ppb(ppb)) {
            prop_assert!(estimate.interval().contains(estimate.offset.wall(estimate.at)));
        }
    }
}
