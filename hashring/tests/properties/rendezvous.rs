//! Rendezvous hashing: balance, independence of the list's order, and minimal movement.

use hashring::{
    Identifier, Key, Placement, Refused, Weighted,
    rendezvous::{Rendezvous, WeightedRendezvous},
};
use proptest::{collection::btree_map, prelude::*, sample::subsequence};

use crate::stats::{keys, loads, moved, peak};

fn equal<I: Identifier>(nodes: &[I]) -> Rendezvous<I, &[I]> {
    Rendezvous::new(nodes).expect("nodes are good")
}

fn weighted(nodes: &[(u64, u32)]) -> WeightedRendezvous<u64, Vec<Weighted<u64>>> {
    let nodes = nodes
        .iter()
        .map(|(node, weight)| Weighted::new(*node, *weight));
    WeightedRendezvous::new(nodes.collect()).expect("nodes are good")
}

/// The chi-squared statistic against these shares, in standard deviations from its mean.
fn chi_squared_score<P: Placement>(
    placement: &P,
    count: u64,
    weight: impl Fn(P::Node) -> u32,
) -> f64 {
    let loads = loads(placement, count);
    let total: f64 = placement.nodes().map(|node| f64::from(weight(node))).sum();
    let sum: f64 = loads
        .into_iter()
        .map(|(node, load)| (load as f64, count as f64 * f64::from(weight(node)) / total))
        .map(|(load, mean)| (load - mean).powi(2) / mean)
        .sum();
    let freedom = placement.nodes().count() as f64 - 1.0;
    (sum - freedom) / (2.0 * freedom).sqrt()
}

#[test]
fn busiest_of_ten_is_within_one_percent_of_the_mean() {
    assert!(peak(&equal(&[1u8, 2, 3, 4, 5, 6, 7, 8, 9, 10]), 1_000_000) < 1.01);
}

/// With one multiplication fewer, only an identifier's low bits would matter, and the patterns in
/// the high bits would fail.
#[slow]
#[test]
fn identifiers_with_a_pattern_are_as_good_as_any() {
    let patterns: [fn(u64) -> u64; 7] = [
        |number| number,
        |number| number * 1000,
        |number| number << 24,
        |number| number << 32,
        |number| number << 56,
        |number| 1 << (number * 8),
        |number| 0x0a00_0001_1f90 + (number << 16),
    ];
    for (which, pattern) in patterns.into_iter().enumerate() {
        let nodes: Vec<u64> = (0..8).map(pattern).collect();
        let chi_squared_score = chi_squared_score(&equal(&nodes), 300_000, |_| 1);
        assert!(
            chi_squared_score.abs() < 4.5,
            "pattern {which}: {chi_squared_score}"
        );
    }
}

#[test]
fn second_bids_are_spread_over_all_others() {
    let nodes: Vec<u16> = (0..8).collect();
    let all = equal(&nodes);
    let mut pairs = [[0u32; 8]; 8];
    for key in keys(200_000) {
        let offers: Vec<usize> = all.offers(key).take(2).map(usize::from).collect();
        pairs[offers[0]][offers[1]] += 1;
    }
    let mean = 200_000.0 / 56.0;
    let others = (0..8).flat_map(|first| (0..8).map(move |second| (first, second)));
    let sum: f64 = others
        .filter(|(first, second)| first != second)
        .map(|(first, second)| (f64::from(pairs[first][second]) - mean).powi(2) / mean)
        .sum();
    assert!((sum - 55.0).abs() < 4.5 * 110f64.sqrt(), "{sum}");
}

#[slow]
#[test]
fn weights_are_shares() {
    let nodes = [(1, 1), (2, 2), (3, 10), (4, 1000)];
    let weight = |node| nodes[node as usize - 1].1;
    let chi_squared_score = chi_squared_score(&weighted(&nodes), 2_000_000, weight);
    assert!(chi_squared_score.abs() < 4.5, "{chi_squared_score}");
}

#[test]
fn maximum_weights_leave_a_weight_of_one_no_keys() {
    let nodes = weighted(&[(1, 1), (2, u32::MAX), (3, u32::MAX)]);
    let loads = loads(&nodes, 100_000);
    assert_eq!(loads[&1], 0);
    assert!((49_000..51_000).contains(&loads[&2]));
}

#[test]
fn holders_are_the_first_offers() {
    fn check<const K: usize>(placement: &impl Placement<Node = u64>) {
        for key in keys(200) {
            let offers = Vec::from_iter(placement.offers(key).take(K));
            assert_eq!(placement.holders::<K>(key).nodes(), offers);
        }
    }
    for count in [1, 2, 3, 4, 20] {
        let nodes = Vec::from_iter(0..count);
        let weights = Vec::from_iter(nodes.iter().map(|node| (*node, 1 + *node as u32 % 3)));
        check::<1>(&equal(&nodes));
        check::<3>(&equal(&nodes));
        check::<1>(&weighted(&weights));
        check::<3>(&weighted(&weights));
    }
}

#[test]
fn invalid_node_lists_are_rejected() {
    assert_eq!(Rendezvous::new([0u8; 0]), Err(Refused::NoNodes));
    assert_eq!(Rendezvous::new([1u8, 2, 1]), Err(Refused::Duplicate(1)));
    let weights = |list: [(u8, u32); 2]| {
        WeightedRendezvous::new(list.map(|(node, weight)| Weighted::new(node, weight))).err()
    };
    assert_eq!(weights([(1, 1), (1, 2)]), Some(Refused::Duplicate(1)));
    assert_eq!(weights([(1, 1), (2, 0)]), Some(Refused::ZeroWeight(2)));
    assert_eq!(weights([(1, 1), (2, 1)]), None);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn order_of_the_list_does_not_matter(
        (list, shuffled) in btree_map(any::<u64>(), 1u32..20, 1..12)
            .prop_map(|nodes| nodes.into_iter().collect::<Vec<_>>())
            .prop_flat_map(|nodes| (Just(nodes.clone()), Just(nodes).prop_shuffle())),
    ) {
        prop_assert!(moved(&weighted(&list), &weighted(&shuffled), 200).is_empty());
        let names = |list: &[(u64, u32)]| list.iter().map(|(node, _)| *node).collect::<Vec<_>>();
        prop_assert!(moved(&equal(&names(&list)), &equal(&names(&shuffled)), 200).is_empty());
    }

    #[test]
    fn only_keys_of_removed_nodes_move(few in subsequence((0u32..20).collect::<Vec<_>>(), 1..20)) {
        let all: Vec<u32> = (0..20).collect();
        for (from, _) in moved(&equal(&all), &equal(&few), 1_000) {
            prop_assert!(!few.contains(&from));
        }
    }

    #[test]
    fn change_of_a_weight_moves_keys_of_that_node_alone(
        mut nodes in btree_map(0u64..50, 1u32..2000, 2..10).prop_map(|nodes| nodes.into_iter().collect::<Vec<_>>()),
        more in 1u32..5000,
    ) {
        let before = weighted(&nodes);
        let changed = nodes[0].0;
        nodes[0].1 += more;
        for (from, to) in moved(&before, &weighted(&nodes), 1_000) {
            prop_assert!(to == changed && from != changed);
        }
    }

    #[test]
    fn equal_weights_match_the_unweighted_placement(nodes in subsequence((0u64..30).collect::<Vec<_>>(), 1..20), weight in 1..=u32::MAX) {
        let same: Vec<_> = nodes.iter().map(|node| (*node, weight)).collect();
        prop_assert!(moved(&weighted(&same), &equal(&nodes), 500).is_empty());
    }

    /// Each offer is the node that would own the key without the earlier offers.
    #[test]
    fn offers_are_the_owners_as_nodes_leave(
        mut nodes in btree_map(any::<u64>(), 1u32..20, 1..12).prop_map(|nodes| nodes.into_iter().collect::<Vec<_>>()),
        key: u64,
    ) {
        let key = Key::new(key);
        let mut names: Vec<u64> = nodes.iter().map(|(node, _)| *node).collect();
        let (by_weight, by_bid): (Vec<u64>, Vec<u64>) =
            (weighted(&nodes).offers(key).collect(), equal(&names).offers(key).collect());
        prop_assert_eq!((by_weight.len(), by_bid.len()), (nodes.len(), nodes.len()));
        for (heavy, equals) in by_weight.into_iter().zip(by_bid) {
            prop_assert_eq!(weighted(&nodes).owner(key), heavy);
            prop_assert_eq!(equal(&names).owner(key), equals);
            nodes.retain(|(node, _)| *node != heavy);
            names.retain(|node| *node != equals);
        }
    }
}
