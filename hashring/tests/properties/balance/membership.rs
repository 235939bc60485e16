//! Membership changes while requests are in flight, with every policy.

use std::collections::BTreeMap;
use std::time::Duration;

use hashring::balance::{
    Balancer, BoundedLoad, Caution, InFlight, Least, Outcome, PeakLatency, Policy, RoundRobin,
    SmoothRoundRobin, TwoChoices,
};
use hashring::{Key, Refused, Weighted};
use proptest::prelude::*;

use super::{Balance, Highest, KEY, balance, millis, pick, picks};

#[test]
fn request_of_a_node_that_left_and_came_back_does_not_count() {
    let mut balance = balance(Least::new(InFlight), Caution::default(), &[1]);
    let old = pick(&mut balance, Duration::ZERO);
    balance.remove(0).expect("it is there");
    balance.insert(0, Duration::ZERO).expect("it has left");
    let _new = pick(&mut balance, Duration::ZERO);
    balance.end(old, millis(1), Outcome::Failed);
    assert_eq!(balance.nodes()[0].in_flight(), 1);
}

#[test]
fn rotation_continues_across_membership_changes() {
    let mut balance = balance(RoundRobin, Caution::NONE, &[1; 6]);
    assert_eq!(picks(&mut balance, Duration::ZERO, 3), [0, 1, 2]);
    balance.remove(1).expect("it is there");
    balance.remove(3).expect("it is there");
    assert_eq!(picks(&mut balance, Duration::ZERO, 2), [4, 5]);
    balance.insert(1, Duration::ZERO).expect("it has left");
    assert_eq!(picks(&mut balance, Duration::ZERO, 6), [0, 1, 2, 4, 5, 0]);
}

#[test]
fn time_may_go_back_or_reach_its_maximum() {
    let mut balance = balance(Least::new(InFlight), Caution::default(), &[1, 1]);
    balance.suspend(1).expect("it is there");
    let request = pick(&mut balance, Duration::MAX);
    balance.end(request, Duration::ZERO, Outcome::Failed);
    assert_eq!(picks(&mut balance, Duration::MAX, 3), [0, 0, 0]);
    balance.resume(1, Duration::ZERO).expect("it is there");
    assert!(picks(&mut balance, Duration::ZERO, 3).contains(&1));
}

#[test]
fn reading_far_ahead_does_not_eject_a_node_until_then() {
    let caution = Caution {
        failures_max: 1,
        ..Caution::default()
    };
    let mut balance = balance(Least::new(InFlight), caution, &[1, 1, 1]);
    balance.suspend(2).expect("it is there");
    let request = pick(&mut balance, millis(86_400_000));
    balance.end(request, millis(1), Outcome::Failed);
    assert_eq!(picks(&mut balance, millis(1), 2), [1, 1]);
    assert_eq!(picks(&mut balance, millis(2), 4), [0, 1, 0, 1]);

    // Ejections begin and end by the corrected clock.
    let request = pick(&mut balance, millis(3));
    balance.end(request, millis(3), Outcome::Failed);
    assert_eq!(picks(&mut balance, millis(4), 2), [1, 1]);
    assert!(picks(&mut balance, millis(60_000), 2).contains(&0));
}

#[test]
fn latency_from_a_reading_far_ahead_is_forgotten() {
    let policy = Least::new(hashring::balance::PeakLatency::new(millis(1_000)));
    let mut balance = balance(policy, Caution::default(), &[1, 1]);
    let request = pick(&mut balance, millis(0));
    balance.end(request, millis(86_400_000), Outcome::Answered);
    assert_eq!(picks(&mut balance, millis(1), 1), [1]);
    assert_eq!(picks(&mut balance, millis(2), 1), [0]);
    assert!(balance.nodes()[0].note.estimate() < Some(millis(1)));
}

#[test]
fn dropped_request_does_not_keep_its_node_busy() {
    let mut balance = balance(Least::new(InFlight), Caution::default(), &[1]);
    let _dropped = pick(&mut balance, Duration::ZERO);
    let late = pick(&mut balance, Duration::ZERO);
    assert_eq!(balance.abandon_requests(1), Err(Refused::Unknown(1)));
    assert_eq!(balance.abandon_requests(0), Ok(()));
    let new = pick(&mut balance, Duration::ZERO);
    balance.end(late, millis(1), Outcome::Answered);
    assert_eq!(balance.nodes()[0].in_flight(), 1);
    balance.end(new, millis(1), Outcome::Answered);
    assert_eq!(balance.nodes()[0].in_flight(), 0);
}

#[test]
fn refused_changes_change_nothing() {
    let mut balance = Balancer::<u8, _, 2>::new(RoundRobin, Caution::NONE);
    assert_eq!(balance.pick(Duration::ZERO, KEY), None);
    for node in [1, 2] {
        balance.insert(node, Duration::ZERO).expect("there is room");
    }
    // A failed call does not even advance the latest time.
    let (before, now) = (format!("{balance:?}"), millis(9));
    assert_eq!(balance.insert(3, now), Err(Refused::NoRoom { needed: 3 }));
    assert_eq!(balance.insert(1, now), Err(Refused::Duplicate(1)));
    assert_eq!(
        balance.insert(Weighted::new(3, 0), now),
        Err(Refused::ZeroWeight(3))
    );
    assert_eq!(balance.set_weight(1, 0), Err(Refused::ZeroWeight(1)));
    assert_eq!(balance.set_weight(3, 1), Err(Refused::Unknown(3)));
    assert_eq!(balance.remove(3), Err(Refused::Unknown(3)));
    assert_eq!(balance.suspend(3), Err(Refused::Unknown(3)));
    assert_eq!(balance.resume(3, now), Err(Refused::Unknown(3)));
    assert_eq!(format!("{balance:?}"), before);
}

/// Replays the events, and checks the counts of requests in flight against a model.
fn check_counts<P: Policy<u8>>(policy: P, events: &[(u8, u8, u64)]) {
    let mut balance: Balance<P> = balance(policy, Caution::default(), &[]);
    let mut in_flight = BTreeMap::new();
    let mut sent = Vec::new();
    for (id, (kind, node, number)) in events.iter().enumerate() {
        // The time sometimes goes back.
        let now = millis(*number);
        match kind {
            0 => {
                let weight = (number % 9) as u32 + 1;
                if balance.insert(Weighted::new(*node, weight), now).is_ok() {
                    in_flight.insert(*node, Vec::new());
                }
            }
            1 => assert_eq!(
                balance.remove(*node).is_ok(),
                in_flight.remove(node).is_some()
            ),
            2..=4 if !sent.is_empty() => {
                let (id, request) = sent.swap_remove(*number as usize % sent.len());
                for requests in in_flight.values_mut() {
                    requests.retain(|other| *other != id);
                }
                let outcome = [Outcome::Failed, Outcome::Answered, Outcome::Abandoned]
                    [usize::from(*kind) - 2];
                balance.end(request, now, outcome);
            }
            _ => {
                let request = balance.pick(now, Key::number(*number));
                assert_eq!(
                    request.is_some(),
                    !in_flight.is_empty(),
                    "a node is available"
                );
                if let Some(request) = request {
                    in_flight
                        .get_mut(&request.node())
                        .expect("a node that is there")
                        .push(id);
                    sent.push((id, request));
                }
            }
        }
        let counted = balance
            .nodes()
            .iter()
            .map(|node| (node.id(), node.in_flight() as usize));
        assert!(
            counted.eq(in_flight
                .iter()
                .map(|(node, requests)| (*node, requests.len())))
        );
    }
}

proptest! {
    #[test]
    fn requests_in_flight_are_counted_whatever_happens(
        events in prop::collection::vec((0u8..12, 0u8..8, 0u64..10_000), 0..200),
        seed: u64,
    ) {
        let latency = PeakLatency::new(millis(100));
        check_counts(RoundRobin, &events);
        check_counts(SmoothRoundRobin::default(), &events);
        check_counts(Least::new(InFlight), &events);
        check_counts(Least::new(latency), &events);
        check_counts(TwoChoices::new(InFlight, seed), &events);
        check_counts(TwoChoices::new(latency, seed), &events);
        check_counts(BoundedLoad::new(Highest((0..8).collect()), 25), &events);
    }
}
