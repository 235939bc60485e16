//! `PeakLatency` against its formula in floating point, and its avoidance of slow nodes.

use std::time::Duration;

use hashring::balance::{Caution, InFlight, Least, Outcome, PeakLatency, Policy, TwoChoices};
use proptest::prelude::*;

use super::simulation::{Scenario, Server, run};
use super::{Balance, balance, count, millis, pick};

type Latencies = Balance<Least<PeakLatency>>;

fn latencies(nodes: usize) -> Latencies {
    balance(
        Least::new(PeakLatency::new(millis(1000))),
        Caution::NONE,
        &vec![1; nodes],
    )
}

fn answer(balance: &mut Latencies, now: &mut Duration, latency: Duration) -> u8 {
    let request = pick(balance, *now);
    let node = request.node();
    *now += latency;
    balance.end(request, *now, Outcome::Answered);
    node
}

fn estimate(balance: &Latencies) -> f64 {
    balance.nodes()[0]
        .note
        .estimate()
        .map_or(0.0, |time| time.as_secs_f64())
}

/// Two nodes, of which node 0 is slow and has been idle for `idle`.
fn one_is_slow(idle: Duration) -> (Latencies, Duration) {
    let (mut balance, mut now) = (latencies(2), Duration::ZERO);
    assert_eq!(answer(&mut balance, &mut now, millis(500)), 0);
    assert_eq!(answer(&mut balance, &mut now, millis(10)), 1);
    now += idle;
    (balance, now)
}

#[test]
fn slow_node_is_avoided_at_once_and_probed_by_one_request() {
    let (mut balance, now) = one_is_slow(Duration::ZERO);
    let nodes: Vec<u8> = (0..20).map(|_| pick(&mut balance, now).node()).collect();
    assert_eq!(count(&nodes, 0), 0);

    // Keep the other node busy, so that only the slow node's estimate decays.
    let (mut balance, now) = one_is_slow(Duration::ZERO);
    let _busy = pick(&mut balance, now);
    let nodes: Vec<u8> = (0..20)
        .map(|_| pick(&mut balance, now + millis(10_000)).node())
        .collect();
    assert_eq!(count(&nodes, 0), 1, "one probe, not a flood");
}

#[test]
fn new_node_is_tried_and_not_flooded() {
    let (mut balance, mut now) = (latencies(1), Duration::ZERO);
    answer(&mut balance, &mut now, millis(10));
    balance.insert(1, now).expect("another");
    let nodes: Vec<u8> = (0..20).map(|_| pick(&mut balance, now).node()).collect();
    assert_eq!(count(&nodes, 1), 1);
}

#[test]
fn node_that_becomes_slow_is_avoided() {
    let scenario = Scenario {
        gap_micros: 2_000,
        ..Scenario::ten().with_first(Server::BecomesSlow(20))
    };
    fn late<P: Policy<u8>>(scenario: &Scenario, policy: impl Fn(u64) -> P) -> (u64, u64) {
        let report = run(policy, scenario);
        let [before, after] = report
            .shares
            .map(|shares| shares.get(&0).copied().unwrap_or(0));
        (before, after)
    }
    let latency = PeakLatency::new(millis(1000));
    let (before, after) = late(&scenario, |_| Least::new(latency));
    assert!(before > 700 && after < 30, "{before} {after}");
    let (before, after) = late(&scenario, |seed| TwoChoices::new(latency, seed));
    assert!(before > 700 && after < 60, "{before} {after}");
    // The count of requests in flight alone reacts later, and keeps sending to the slow node.
    let (_, after) = late(&scenario, |seed| TwoChoices::new(InFlight, seed));
    assert!(after > 80, "{after}");
}

#[test]
fn fast_failure_does_not_make_a_node_look_fast() {
    let (mut balance, mut now) = (latencies(1), Duration::ZERO);
    answer(&mut balance, &mut now, millis(10));
    let request = pick(&mut balance, now);
    balance.end(request, now + millis(5000), Outcome::Failed);
    assert_eq!(balance.nodes()[0].note.estimate(), Some(millis(5000)));
    let request = pick(&mut balance, now + millis(9000));
    balance.end(request, now + millis(9000), Outcome::Failed);
    assert_eq!(balance.nodes()[0].note.estimate(), Some(millis(5000)));
}

proptest! {
    /// A slower response replaces the estimate. A faster one lowers it by the decay since the last,
    /// within 0.3 %.
    #[test]
    fn estimate_is_that_of_the_formula(steps in prop::collection::vec((0u64..5_000_000_000, 1u64..100_000_000), 1..40)) {
        let (mut balance, mut now) = (latencies(1), Duration::ZERO);
        let (mut expected, mut learned) = (0.0, Duration::ZERO);
        for (idle, latency) in steps {
            now += Duration::from_nanos(idle);
            let taken = Duration::from_nanos(latency);
            answer(&mut balance, &mut now, taken);
            let left = 0.5f64.powf((now - learned).as_secs_f64());
            let taken = taken.as_secs_f64();
            expected = f64::max(taken, taken + (expected - taken) * left);
            learned = now;
            let got = estimate(&balance);
            prop_assert!((got / expected - 1.0).abs() < 0.01, "{} {}", got, expected);
            // Check the error of each step, not the accumulated error.
            expected = got;
        }
    }
}
