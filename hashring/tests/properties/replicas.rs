//! Preference lists against a brute-force search, in small clusters.

use std::cell::Cell;
use std::cmp::Reverse;

use hashring::replicas::{Candidates, TooFewZones, Zones};
use hashring::{Key, Placement, basis, hash};
use proptest::prelude::*;

use crate::stats::keys;

/// A naive rendezvous placement.
pub(crate) struct Naive(pub(crate) Vec<u16>);

impl Naive {
    fn draw(key: Key, node: u16) -> Reverse<u64> {
        Reverse(hash::mix64(key.hash() ^ hash::mix64(u64::from(node) + 1)))
    }
}

impl Placement for Naive {
    type Node = u16;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u16 {
        let nodes = self.0.iter().copied();
        nodes
            .min_by_key(|node| Self::draw(key, *node))
            .expect("there is a node")
    }

    fn nodes(&self) -> impl Iterator<Item = u16> {
        self.0.iter().copied()
    }

    fn offers(&self, key: Key) -> impl Iterator<Item = u16> {
        let mut nodes = self.0.clone();
        nodes.sort_by_key(|node| Self::draw(key, *node));
        nodes.into_iter()
    }
}

/// The same with the default `offers`, in which nodes repeat.
struct Repeating(Naive);

impl Placement for Repeating {
    type Node = u16;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u16 {
        self.0.owner(key)
    }

    fn nodes(&self) -> impl Iterator<Item = u16> {
        self.0.nodes()
    }
}

type Domains = [u32; 2];

/// The zones and racks of up to eight nodes, which are numbered from 0.
fn domains() -> impl Strategy<Value = Vec<Domains>> {
    prop::collection::vec([0..4_u32, 0..3_u32], 1..=8)
}

fn all_nodes(domains: &[Domains]) -> Naive {
    Naive((0..).take(domains.len()).collect())
}

fn preferred<P: Placement<Node = u16>>(
    placement: &P,
    key: Key,
    domains: &[Domains],
    replicas: usize,
) -> Vec<u16> {
    let mut slots = vec![0; replicas];
    Candidates::new(placement, key, |node| domains[usize::from(node)])
        .preferred(&mut slots)
        .to_vec()
}

/// How many pairs share a zone, and how many of them a rack.
fn pairs(nodes: &[u16], domains: &[Domains]) -> (usize, usize) {
    let place = |node: &u16| domains[usize::from(*node)];
    let (mut zone, mut rack) = (0, 0);
    for (index, one) in nodes.iter().enumerate() {
        for other in &nodes[..index] {
            zone += usize::from(place(one)[0] == place(other)[0]);
            rack += usize::from(place(one) == place(other));
        }
    }
    (zone, rack)
}

/// The fewest pairs of any choice of `replicas` nodes.
fn fewest_pairs(domains: &[Domains], replicas: usize) -> (usize, usize) {
    let chosen = |set: u32| {
        let nodes = (0..).take(domains.len());
        nodes
            .filter(|node| set >> node & 1 == 1)
            .collect::<Vec<u16>>()
    };
    let sets = (0..1_u32 << domains.len()).filter(|set| set.count_ones() as usize == replicas);
    sets.map(|set| pairs(&chosen(set), domains))
        .min()
        .expect("there are enough nodes")
}

fn zones(domains: &[Domains]) -> usize {
    let mut zones: Vec<_> = domains.iter().map(|place| place[0]).collect();
    zones.sort_unstable();
    zones.dedup();
    zones.len()
}

proptest! {
    #[test]
    fn no_choice_is_spread_more_widely(domains in domains(), key: u64, replicas in 1..=8_usize) {
        let replicas = replicas.min(domains.len());
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        for list in [
            preferred(&nodes, key, &domains, replicas),
            preferred(&Repeating(Naive(nodes.0.clone())), key, &domains, replicas),
        ] {
            prop_assert_eq!(list.len(), replicas);
            prop_assert_eq!(list[0], nodes.owner(key));
            let mut different = list.clone();
            different.sort_unstable();
            different.dedup();
            prop_assert_eq!(different.len(), replicas);
            prop_assert_eq!(pairs(&list, &domains), fewest_pairs(&domains, replicas));
        }
    }

    /// Some cases have more zones than are counted.
    #[test]
    fn counted_zones_change_no_result(
        domains in (1..24_u32).prop_flat_map(|zones| prop::collection::vec([0..zones, 0..3_u32], 1..=40)),
        key: u64,
        replicas in 0..=20_usize,
        down: u64,
    ) {
        let (key, nodes) = (Key::new(key), Repeating(all_nodes(&domains)));
        let place = |node: u16| domains[usize::from(node)];
        let zones = Zones::new(&nodes, place);
        let results = [Candidates::new(&&nodes, key, &place), zones.candidates(key)].map(|candidates| {
            let mut slots = vec![0; replicas];
            let apart = candidates.apart(&mut slots).map(<[u16]>::to_vec);
            let list = candidates.preferred(&mut slots).to_vec();
            let mut acting = vec![None; list.len()];
            candidates.acting(&list, |node| down >> node & 1 == 0, &mut acting);
            (apart, list, acting)
        });
        prop_assert_eq!(&results[0], &results[1]);
    }

    #[test]
    fn shorter_list_is_a_prefix_of_a_longer_one(domains in domains(), key: u64) {
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        let all = preferred(&nodes, key, &domains, 9);
        prop_assert_eq!(all.len(), domains.len());
        for replicas in 0..domains.len() {
            prop_assert_eq!(&preferred(&nodes, key, &domains, replicas), &all[..replicas]);
        }
    }

    #[test]
    fn the_order_in_which_nodes_were_given_does_not_matter(domains in domains(), key: u64, replicas in 1..=8_usize) {
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        let backwards = Naive(nodes.0.iter().rev().copied().collect());
        prop_assert_eq!(preferred(&nodes, key, &domains, replicas), preferred(&backwards, key, &domains, replicas));
    }

    /// Removing a node replaces at most one replica of each key.
    #[test]
    fn a_node_that_leaves_is_replaced_by_one(domains in domains(), key: u64, replicas in 1..=7_usize, gone in 0..8_u16) {
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        let rest = Naive(nodes.0.iter().copied().filter(|node| *node != gone).collect());
        prop_assume!(!rest.0.is_empty());
        let before = preferred(&nodes, key, &domains, replicas);
        let after = preferred(&rest, key, &domains, replicas);
        let new = after.iter().filter(|node| !before.contains(node)).count();
        prop_assert!(new <= usize::from(before.contains(&gone)), "{before:?} {after:?}");
    }

    #[test]
    fn replicas_are_apart_or_refused(domains in domains(), key: u64, replicas in 0..=8_usize) {
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        let mut slots = vec![0; replicas];
        let apart = Candidates::new(&nodes, key, |node| domains[usize::from(node)]).apart(&mut slots).map(<[u16]>::to_vec);
        match zones(&domains) {
            zones if zones < replicas => prop_assert_eq!(apart, Err(TooFewZones { replicas, zones })),
            _ => prop_assert_eq!(apart, Ok(preferred(&nodes, key, &domains, replicas))),
        }
    }

    #[test]
    fn a_failure_replaces_only_the_failed_node(domains in domains(), key: u64, replicas in 1..=5_usize, down: u8) {
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        let list = preferred(&nodes, key, &domains, replicas);
        let candidates = Candidates::new(&nodes, key, |node| domains[usize::from(node)]);
        let is_up = |node: u16| down >> node & 1 == 0;
        let mut acting = vec![None; list.len()];
        candidates.acting(&list, is_up, &mut acting);

        let stand_ins: Vec<_> = list.iter().zip(&acting).filter(|(node, _)| !is_up(**node)).map(|(_, by)| *by).collect();
        for (node, by) in list.iter().zip(&acting) {
            prop_assert!(!is_up(*node) || *by == Some(*node));
        }
        let mut named: Vec<_> = stand_ins.iter().copied().flatten().collect();
        prop_assert!(named.iter().all(|by| is_up(*by) && !list.contains(by)));
        named.sort_unstable();
        named.dedup();
        // No fallback is used twice, and one is missing only if no node is left.
        let able = nodes.0.iter().filter(|node| is_up(**node) && !list.contains(node)).count();
        prop_assert_eq!(named.len(), able.min(stand_ins.len()));
    }

    /// A node's fallback does not depend on whether later nodes in the list are up.
    #[test]
    fn a_second_failure_leaves_the_first_stand_in(domains in domains(), key: u64, first in 0..3_usize, second in 0..3_usize) {
        prop_assume!(first < second && second < domains.len().min(3));
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        let list = preferred(&nodes, key, &domains, 3);
        let candidates = Candidates::new(&nodes, key, |node| domains[usize::from(node)]);
        let (mut one, mut two) = ([None; 3], [None; 3]);
        candidates.acting(&list, |node| node != list[first], &mut one);
        candidates.acting(&list, |node| node != list[first] && node != list[second], &mut two);
        prop_assert_eq!(one[first], two[first]);
    }

    #[test]
    fn a_stand_in_is_as_far_from_the_others_as_possible(domains in domains(), key: u64, failed in 0..3_usize) {
        prop_assume!(domains.len() > 3);
        let (key, nodes) = (Key::new(key), all_nodes(&domains));
        let list = preferred(&nodes, key, &domains, 3);
        let mut acting = [None; 3];
        Candidates::new(&nodes, key, |node| domains[usize::from(node)])
            .acting(&list, |node| node != list[failed], &mut acting);
        let with = |by: u16| {
            let mut serving = list.clone();
            serving[failed] = by;
            pairs(&serving, &domains)
        };
        let others = nodes.0.iter().filter(|node| !list.contains(node));
        prop_assert_eq!(acting[failed].map(with), others.map(|node| with(*node)).min());
    }
}

/// Shows that the check of the spread can fail: simply taking the next offers does not pass it.
#[test]
fn the_next_nodes_in_line_share_a_zone_sooner_or_later() {
    let domains = [[0, 0], [0, 1], [1, 0], [1, 1], [2, 0], [2, 1]];
    let nodes = all_nodes(&domains);
    let spread = |list: &[u16]| pairs(list, &domains) == fewest_pairs(&domains, 3);
    assert!(keys(100).all(|key| spread(&preferred(&nodes, key, &domains, 3))));
    assert!(keys(100).any(|key| !spread(&nodes.offers(key).take(3).collect::<Vec<_>>())));
}

/// Racks of different zones may have the same number.
#[test]
fn equal_racks_of_different_zones_are_apart() {
    let domains = [[0, 7], [1, 7]];
    let nodes = all_nodes(&domains);
    let mut slots = [0; 2];
    let candidates = Candidates::new(&nodes, Key::number(1), |node| domains[usize::from(node)]);
    assert!(candidates.apart(&mut slots).is_ok());
}

#[test]
fn without_failure_domains_the_offers_are_taken_in_order() {
    let nodes = Naive((0..9).collect());
    for key in keys(100) {
        let mut slots = [0; 4];
        let list = Candidates::new(&nodes, key, |_| []).preferred(&mut slots);
        assert!(nodes.offers(key).take(4).eq(list.iter().copied()));
    }
}

/// This holds even if `acting` is shorter than the list.
#[test]
fn a_replica_is_never_a_fallback() {
    let nodes = Naive((0..4).collect());
    for key in keys(20) {
        let candidates = Candidates::new(&nodes, key, |_| []);
        let (mut slots, mut acting) = ([0; 3], [None; 1]);
        let list = candidates.preferred(&mut slots);
        candidates.acting(list, |node| node != list[0], &mut acting);
        assert_eq!(
            acting[0],
            nodes.0.iter().copied().find(|node| !list.contains(node))
        );
    }
}

/// Offers every node many times, as a ring does, and counts the offers consumed.
struct Counted(Naive, Cell<usize>);

const TIMES: usize = 100;

impl Placement for Counted {
    type Node = u16;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u16 {
        self.0.owner(key)
    }

    fn nodes(&self) -> impl Iterator<Item = u16> {
        self.0.nodes()
    }

    fn offers(&self, key: Key) -> impl Iterator<Item = u16> {
        let again = (0..TIMES as u32).flat_map(move |time| self.0.offers(key.again(time)));
        again.inspect(|_| self.1.set(self.1.get() + 1))
    }
}

proptest! {
    /// With too few zones, the search must not scan the whole ring to find that out.
    #[test]
    fn few_offers_are_looked_at(domains in domains(), key: u64, replicas in 0..=9_usize) {
        let nodes = Counted(all_nodes(&domains), Cell::new(0));
        let list = preferred(&nodes, Key::new(key), &domains, replicas);
        prop_assert_eq!(&list, &preferred(&nodes.0, Key::new(key), &domains, replicas));
        // Each node appears once per round of offers, and is found after at most 16 further ones.
        prop_assert!(nodes.1.get() <= replicas * (16 + 2 * domains.len()));
    }
}
