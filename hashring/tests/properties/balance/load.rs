//! Policies that use the number of requests in flight.

use std::time::Duration;

use hashring::balance::{
    Balancer, BoundedLoad, Caution, InFlight, Least, Outcome, Policy, TwoChoices,
};
use hashring::{Key, Weighted};
use proptest::prelude::*;

use super::simulation::Random;
use super::{Highest, KEY, balance, pick};

/// The load of the busiest of 100 nodes after 1,000 requests that never end.
fn busiest<P: Policy<u8>>(policy: P) -> u32 {
    let mut balance = Balancer::<u8, P, 100>::new(policy, Caution::NONE);
    for node in 0..100 {
        balance.insert(node, Duration::ZERO).expect("another");
    }
    let _sent: Vec<_> = (0..1000)
        .map(|_| balance.pick(Duration::ZERO, KEY))
        .collect();
    balance
        .nodes()
        .iter()
        .map(|node| node.in_flight())
        .max()
        .expect("there are nodes")
}

#[test]
fn two_choices_are_nearly_as_even_as_all_and_far_better_than_one() {
    for seed in 0..20 {
        let (one, two) = (
            busiest(Random(seed << 32)),
            busiest(TwoChoices::new(InFlight, seed)),
        );
        assert!(one >= 16 && two <= 13, "{one} {two}");
    }
    assert_eq!(busiest(Least::new(InFlight)), 10);
}

#[test]
fn two_choices_find_the_only_open_node() {
    let mut balance = balance(TwoChoices::new(InFlight, 1), Caution::NONE, &[1; 32]);
    for node in 0..31 {
        balance.suspend(node).expect("it is there");
    }
    for _ in 0..100 {
        assert_eq!(pick(&mut balance, Duration::ZERO).node(), 31);
    }
}

#[test]
fn idle_nodes_are_used_evenly() {
    let mut balance = balance(Least::new(InFlight), Caution::NONE, &[1, 1, 1]);
    assert_eq!(
        super::picks(&mut balance, Duration::ZERO, 7),
        [0, 1, 2, 0, 1, 2, 0]
    );
}

#[test]
fn bounded_load_takes_a_node_that_the_placement_does_not_know() {
    let mut balance = balance(
        BoundedLoad::new(Highest(vec![7, 8]), 25),
        Caution::NONE,
        &[1, 1],
    );
    let nodes = [
        pick(&mut balance, Duration::ZERO).node(),
        pick(&mut balance, Duration::ZERO).node(),
    ];
    assert_eq!(nodes, [0, 1]);
}

#[test]
fn bounded_load_keeps_a_key_at_its_owner_while_there_is_room() {
    let nodes = Highest((0..10).collect());
    let mut balance = balance(BoundedLoad::new(nodes.clone(), 25), Caution::NONE, &[1; 10]);
    for key in (0..1000).map(Key::number) {
        let request = balance.pick(Duration::ZERO, key).expect("a node is open");
        assert_eq!(request.node(), hashring::Placement::owner(&nodes, key));
        balance.end(request, Duration::ZERO, Outcome::Answered);
    }
}

/// A request for a key, the end of a request, or the suspension or resumption of a node.
type Event = (u8, u64);

fn events() -> impl Strategy<Value = Vec<Event>> {
    prop::collection::vec((0u8..8, 0u64..64), 0..300)
}

proptest! {
    #[test]
    fn least_has_the_fewest_requests_for_its_weight(weights in prop::collection::vec(1u32..9, 1..10), events in events()) {
        let mut balance = balance(Least::new(InFlight), Caution::NONE, &weights);
        let mut sent = Vec::new();
        for (kind, number) in events {
            if kind < 3 && !sent.is_empty() {
                let request = sent.swap_remove(number as usize % sent.len());
                balance.end(request, Duration::ZERO, Outcome::Answered);
                continue;
            }
            let price = |in_flight: u32, weight: u32| f64::from(in_flight + 1) / f64::from(weight);
            let least = balance.nodes().iter().map(|node| price(node.in_flight(), node.weight())).fold(f64::MAX, f64::min);
            let request = pick(&mut balance, Duration::ZERO);
            let node = balance.nodes()[usize::from(request.node())];
            prop_assert_eq!(price(node.in_flight() - 1, node.weight()), least);
            sent.push(request);
        }
    }

    /// The paper's limit: the node's share of all requests, including the new one, plus the excess,
    /// rounded up.
    #[test]
    fn load_bound_is_never_exceeded_and_some_node_has_room(
        weights in prop::collection::vec(1u32..9, 1..10),
        excess in 0u16..200,
        events in events(),
    ) {
        let nodes = Highest((0..weights.len() as u8).collect());
        let mut balance = balance(BoundedLoad::new(nodes, excess), Caution::NONE, &weights);
        let mut sent = Vec::new();
        let mut open = vec![true; weights.len()];
        for (kind, number) in events {
            let node = number as usize % weights.len();
            match kind {
                0 if open.iter().filter(|open| **open).count() > 1 => {
                    balance.suspend(node as u8).expect("it is there");
                    open[node] = false;
                }
                1 => {
                    balance.resume(node as u8, Duration::ZERO).expect("it is there");
                    open[node] = true;
                }
                2 if !sent.is_empty() => {
                    balance.end(sent.swap_remove(number as usize % sent.len()), Duration::ZERO, Outcome::Answered);
                }
                _ => {
                    let all = balance.nodes().iter().zip(&open).filter(|(_, open)| **open);
                    let (in_flight, sum) = all.fold((1, 0), |(m, w), (node, _)| (m + node.in_flight(), w + node.weight()));
                    let request = balance.pick(Duration::ZERO, Key::number(number)).expect("some node has room");
                    let node = balance.nodes()[usize::from(request.node())];
                    prop_assert!(open[usize::from(request.node())]);
                    let share = u64::from(in_flight * node.weight() * (100 + u32::from(excess)));
                    prop_assert!(u64::from(node.in_flight()) <= share.div_ceil(u64::from(100 * sum)));
                    sent.push(request);
                }
            }
        }
    }

    #[test]
    fn order_in_which_nodes_come_does_not_matter(nodes in Just((0u8..10).collect::<Vec<_>>()).prop_shuffle()) {
        let answers = |nodes: &[u8]| -> Vec<u8> {
            let mut balance = Balancer::<u8, _, 10>::new(TwoChoices::new(InFlight, 7), Caution::NONE);
            for node in nodes {
                balance.insert(Weighted::new(*node, 1 + u32::from(*node)), Duration::ZERO).expect("another");
            }
            (0..100).filter_map(|_| balance.pick(Duration::ZERO, KEY)).map(|request| request.node()).collect()
        };
        let sorted: Vec<u8> = (0..10).collect();
        prop_assert_eq!(answers(&nodes), answers(&sorted));
    }
}
