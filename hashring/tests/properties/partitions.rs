//! `Partitions`, filled by rendezvous hashing, against plain counting.

mod bids;

use std::collections::BTreeMap;

use bids::Bids;
use hashring::partitions::Partitions;
use hashring::{Key, Placement, Ranged, Refused, Weighted, basis};
use proptest::prelude::*;

use crate::maglev::alike;
use crate::stats;

type Nodes = Vec<Weighted<u16>>;
type Table<B = basis::Members> = Partitions<u16, Vec<u16>, B>;

fn names(nodes: &[Weighted<u16>]) -> Vec<u16> {
    nodes.iter().map(|node| node.node).collect()
}

fn bounded(nodes: &[Weighted<u16>], excess: u16, partitions: usize) -> Result<Table, Refused<u16>> {
    let source = Bids(names(nodes));
    let mut scratch = vec![i64::MIN; nodes.len()];
    Partitions::bounded(
        vec![u16::MAX; partitions],
        &source,
        nodes,
        excess,
        &mut scratch,
    )
}

fn load<B>(table: &Table<B>, node: u16) -> u128 {
    table.partitions_of(node).count() as u128
}

/// A node's bound, by the formula in the documentation.
fn bound(node: Weighted<u16>, nodes: &[Weighted<u16>], excess: u16, partitions: usize) -> u128 {
    let weights: u128 = nodes.iter().map(|node| u128::from(node.weight)).sum();
    let all = partitions as u128 * (100 + u128::from(excess)) * u128::from(node.weight);
    all.div_ceil(100 * weights)
}

fn nodes() -> impl Strategy<Value = Nodes> {
    let weight = prop_oneof![3 => Just(1), 3 => 1_u32..9, 1 => 1_u32..400_000_000];
    prop::collection::btree_map(any::<u16>(), weight, 1..10).prop_map(|nodes| {
        let nodes = nodes.into_iter();
        nodes
            .map(|(node, weight)| Weighted { node, weight })
            .collect()
    })
}

fn excess() -> impl Strategy<Value = u16> {
    prop_oneof![3 => Just(0), 6 => 0_u16..100, 1 => any::<u16>()]
}

proptest! {
    /// The formula of [Mirrokni18], with weights, holds exactly. Another crate panics with "not
    /// enough room" here.
    #[test]
    fn no_node_has_more_than_its_bound(nodes in nodes(), excess in excess(), partitions in 1_usize..300) {
        let table = bounded(&nodes, excess, partitions).expect("there is always room");
        for node in &nodes {
            let bound = bound(*node, &nodes, excess, partitions);
            prop_assert!(load(&table, node.node) <= bound);
        }
        let all: u128 = nodes.iter().map(|node| load(&table, node.node)).sum();
        prop_assert_eq!(all, partitions as u128);
    }

    #[test]
    fn partition_goes_to_the_first_offer_with_room(nodes in nodes(), excess in excess(), partitions in 1_usize..100) {
        let table = bounded(&nodes, excess, partitions).expect("there is always room");
        let mut loads = BTreeMap::new();
        for (partition, owner) in (0..).zip(table.owners()) {
            let first = Bids(names(&nodes)).offers(Key::number(partition)).find(|offer| {
                let node = nodes.iter().find(|node| node.node == *offer).expect("a node is offered");
                loads.get(offer).copied().unwrap_or(0) < bound(*node, &nodes, excess, partitions)
            });
            prop_assert_eq!(first, Some(*owner));
            *loads.entry(*owner).or_insert(0) += 1;
        }
    }

    #[test]
    fn order_of_the_nodes_does_not_matter(nodes in nodes(), excess in excess(), turn: usize) {
        let mut others = nodes.clone();
        others.rotate_left(turn % nodes.len());
        others.reverse();
        prop_assert_eq!(bounded(&nodes, excess, 100), bounded(&others, excess, 100));
    }

    #[test]
    fn rebalance_moves_what_has_to_move_and_no_more(
        owners in prop::collection::vec(0_u16..12, 1..200), nodes in nodes(), known: bool, excess in excess(),
    ) {
        let nodes: Nodes = match known {
            // Some of the owners stay.
            true => (3..).zip(&nodes).map(|(name, node)| Weighted::new(name, node.weight)).collect(),
            false => nodes,
        };
        let before = Partitions::stored(owners.clone()).expect("it is not empty");
        let mut table = before.clone();
        let moved = table
            .rebalance(&Bids(names(&nodes)), &nodes, excess, &mut vec![0; nodes.len()])
            .expect("there is always room");
        let kept: u128 = nodes.iter()
            .map(|node| load(&before, node.node).min(bound(*node, &nodes, excess, owners.len())))
            .sum();
        prop_assert_eq!(u128::from(moved), owners.len() as u128 - kept);
        let changed = owners.iter().zip(table.owners()).filter(|(old, new)| old != new).count();
        prop_assert_eq!(changed as u128, u128::from(moved));
        for node in &nodes {
            prop_assert!(load(&table, node.node) <= bound(*node, &nodes, excess, owners.len()));
        }
    }

    #[test]
    fn ranges_follow_each_other_without_gaps(partitions in 1_usize..5_000, position: u32) {
        let table = Partitions::stored(vec![0_u16; partitions]).expect("it is not empty");
        let mut next = 0_u64;
        let mut lengths = Vec::new();
        for partition in 0..table.count() {
            let range = table.range(partition).expect("it is there");
            prop_assert_eq!(u64::from(*range.start()), next);
            for position in [*range.start(), *range.end()] {
                prop_assert_eq!(table.partition(Key::at(position)), partition);
                prop_assert_eq!(table.piece_end(position), *range.end());
            }
            next = u64::from(*range.end()) + 1;
            lengths.push(range.end() - range.start());
        }
        prop_assert_eq!(next, 1 << 32);
        prop_assert!(lengths.iter().max().unwrap() - lengths.iter().min().unwrap() <= 1);
        prop_assert_eq!(table.range(table.count()), None);
        let partition = table.partition(Key::at(position));
        prop_assert!(table.range(partition).expect("it is there").contains(&position));
    }

    #[test]
    fn nodes_are_those_with_a_partition(owners in prop::collection::vec(0_u16..9, 1..50), key: u64) {
        let table = Partitions::stored(owners.clone()).expect("it is not empty");
        let mut all = owners;
        all.sort();
        let offered: Vec<_> = table.offers(Key::new(key)).collect();
        prop_assert_eq!(offered[0], table.owner(Key::new(key)));
        let mut offered = offered;
        offered.sort();
        prop_assert_eq!(&offered, &all);
        all.dedup();
        prop_assert!(table.nodes().eq(all));
    }
}

/// Without the bound some node exceeds it, which shows that the test above can fail.
#[test]
fn plain_table_breaks_the_bound() {
    let nodes = alike(0..10);
    let table = Partitions::placed(vec![0; 1_000], &Bids(names(&nodes))).expect("it is not empty");
    let most = nodes.iter().map(|node| load(&table, node.node)).max();
    assert!(most > Some(bound(nodes[0], &nodes, 5, 1_000)));
}

#[test]
fn plain_table_has_the_owners_of_its_source() {
    let source = Bids(vec![3, 1, 2]);
    let table = Partitions::placed(vec![0; 64], &source).expect("it is not empty");
    for (partition, owner) in (0..).zip(table.owners()) {
        assert_eq!(*owner, source.owner(Key::number(partition)));
    }
}

#[test]
fn node_that_is_not_in_the_list_gets_nothing() {
    let source = Bids(vec![1, 2, 3, 4]);
    let table = Partitions::bounded(vec![0; 99], &source, &[4_u16, 2], 0, &mut [0; 2])
        .expect("there is room");
    assert_eq!(
        [1, 2, 3, 4].map(|node| load(&table, node).min(49)),
        [0, 49, 0, 49]
    );
}

#[test]
fn node_that_the_source_does_not_know_gets_what_is_left() {
    let source = Bids(vec![1]);
    let table = Partitions::bounded(vec![0; 9], &source, &[3_u16, 2, 1], 0, &mut [0; 3])
        .expect("there is room");
    assert_eq!(table.owners(), [1, 1, 1, 2, 2, 2, 3, 3, 3]);
}

/// Without rehashing, the keys of one half all fall into the same half again.
#[test]
fn key_that_is_placed_twice_needs_rehashing() {
    let halves = Partitions::stored([1_u8, 2]).expect("it is not empty");
    let is_first = |key: &Key| halves.owner(*key) == 1;
    let group: Vec<Key> = stats::keys(1_000).filter(is_first).collect();
    assert!(group.iter().all(is_first));
    let again = group.iter().filter(|key| is_first(&key.again(1))).count();
    assert!(again.abs_diff(group.len() / 2) < 60, "{again}");
}

#[test]
fn operator_moves_a_partition() {
    let mut table = Partitions::stored([1_u8; 4]).expect("it is not empty");
    assert_eq!(table.assign(2, 7), Some(1));
    assert_eq!(table.assign(4, 7), None);
    assert_eq!(table.owners(), [1, 1, 7, 1]);
    assert_eq!(table.owner(Key::at(0x8000_0000)), 7);
    assert_eq!((table.owner_of(2), table.owner_of(4)), (Some(7), None));
    assert!(table.partitions_of(1).eq([0, 1, 3]));
}

#[test]
fn invalid_node_list_is_rejected() {
    let refused = [
        (vec![], Refused::NoNodes),
        (alike([5, 4, 5]), Refused::Duplicate(5)),
        (vec![Weighted::new(7, 0)], Refused::ZeroWeight(7)),
        (
            vec![Weighted::new(7, u32::MAX), Weighted::new(8, 1)],
            Refused::Overweight,
        ),
    ];
    let mut table = Partitions::stored(vec![1_u16, 2, 3]).expect("it is not empty");
    for (nodes, why) in refused {
        assert_eq!(bounded(&nodes, 10, 8), Err(why));
        let mut scratch = [0; 4];
        assert_eq!(
            table.rebalance(&Bids(vec![9]), &nodes, 10, &mut scratch),
            Err(why)
        );
    }
    assert_eq!(
        table.rebalance(&Bids(vec![9]), &alike([9, 8]), 10, &mut [0]),
        Err(Refused::NoRoom { needed: 2 })
    );
    assert_eq!(table.owners(), [1, 2, 3]);
    assert_eq!(
        bounded(&alike([1]), 10, 0),
        Err(Refused::NoRoom { needed: 1 })
    );
    assert_eq!(
        Partitions::<u8, _, _>::stored([]),
        Err(Refused::NoRoom { needed: 1 })
    );
}

/// The partitions that move per partition of the leaving node, and the peak load, both in
/// hundredths.
fn movement(nodes: u16, partitions: usize, excess: Option<u16>) -> (u128, u128) {
    let table = |nodes: &[Weighted<u16>]| match excess {
        Some(excess) => bounded(nodes, excess, partitions),
        None => Partitions::placed(vec![0; partitions], &Bids(names(nodes))),
    };
    let all = alike(0..nodes);
    let old = table(&all).expect("there is room");
    let (mut changed, mut had) = (0, 0);
    for leaving in (0..nodes).step_by(usize::from(nodes / 10)) {
        let new = table(&alike((0..nodes).filter(|node| *node != leaving))).expect("there is room");
        let pairs = old.owners().iter().zip(new.owners());
        changed += pairs.filter(|(old, new)| old != new).count() as u128;
        had += load(&old, leaving);
    }
    let most = all
        .iter()
        .map(|node| load(&old, node.node))
        .max()
        .expect("there is a node");
    let nearest = |part: u128, whole: u128| (100 * part + whole / 2) / whole;
    (
        nearest(changed, had),
        nearest(most * u128::from(nodes), partitions as u128),
    )
}

#[slow]
#[test]
fn movement_is_as_documented() {
    let measured = [(10, 1_024), (10, 16_384), (100, 16_384)].map(|(nodes, partitions)| {
        [None, Some(25), Some(10), Some(5), Some(0)]
            .map(|excess| movement(nodes, partitions, excess))
    });
    let documented = [
        [(100, 115), (100, 115), (104, 110), (108, 105), (117, 101)],
        [(100, 104), (100, 104), (100, 104), (100, 104), (103, 100)],
        [(100, 117), (100, 117), (105, 110), (120, 106), (182, 100)],
    ];
    assert_eq!(measured, documented);
}
