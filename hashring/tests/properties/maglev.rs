//! `Maglev` against a direct implementation of the paper.

use std::collections::BTreeSet;

use hashring::maglev::{self, Maglev};
use hashring::{Key, Placement, Ranged, Refused, Weighted, hash};
use proptest::prelude::*;

use crate::stats;

type Nodes = Vec<Weighted<u16>>;

fn build(nodes: &[Weighted<u16>], entries: usize) -> Result<Maglev<u16, Vec<u16>>, Refused<u16>> {
    let mut scratch = vec![u32::MAX; maglev::scratch(nodes.len(), entries)];
    Maglev::new(vec![u16::MAX; entries], nodes, &mut scratch)
}

pub(crate) fn alike(nodes: impl IntoIterator<Item = u16>) -> Nodes {
    nodes.into_iter().map(Weighted::from).collect()
}

/// A node's complete permutation of the entries.
fn permutation(node: u16, entries: usize) -> Vec<usize> {
    let draw = hash::mix64(hash::mix64(u64::from(node)) ^ hash::mix64(1));
    let ranged = |half: u64, length: usize| ((half * length as u64) >> 32) as usize;
    let first = ranged(draw >> 32, entries);
    let common =
        |a: usize, b: usize| (2..=a.min(b)).any(|by| a.is_multiple_of(by) && b.is_multiple_of(by));
    let step = (1 + ranged(draw & 0xffff_ffff, entries - 1)..)
        .find(|step| !common(entries, *step))
        .expect("the number before the length will do");
    (0..entries)
        .map(|nth| (first + nth * step) % entries)
        .collect()
}

/// The table when the nodes take turns in the order of their identifiers.
fn model(nodes: &[Weighted<u16>], entries: usize) -> Vec<u16> {
    let mut nodes = nodes.to_vec();
    nodes.sort();
    in_turns(&nodes, entries)
}

/// The table when the nodes take turns in the given order.
fn in_turns(nodes: &[Weighted<u16>], entries: usize) -> Vec<u16> {
    let weights: u64 = nodes.iter().map(|node| u64::from(node.weight)).sum();
    let mut lists: Vec<_> = nodes
        .iter()
        .map(|node| permutation(node.node, entries).into_iter())
        .collect();
    let mut table = vec![None; entries];
    let mut taken = vec![0; nodes.len()];
    for round in 1.. {
        for (place, node) in nodes.iter().enumerate() {
            // The number of entries that the node has earned by the end of this round.
            let turns = round * u64::from(node.weight) * nodes.len() as u64 / weights;
            while taken[place] < turns {
                taken[place] += 1;
                match lists[place].find(|entry| table[*entry].is_none()) {
                    Some(entry) => table[entry] = Some(node.node),
                    None => return table.into_iter().flatten().collect(),
                }
            }
        }
    }
    unreachable!("a round has turns")
}

fn entries_of(table: &Maglev<u16, Vec<u16>>, node: u16) -> usize {
    table.table().iter().filter(|owner| **owner == node).count()
}

/// Up to 8 nodes with small weights, and a length that is enough for them.
fn nodes_and_entries() -> impl Strategy<Value = (Nodes, usize)> {
    let nodes = prop::collection::btree_map(any::<u16>(), 1_u32..6, 1..8);
    (nodes, 0_usize..200).prop_map(|(nodes, more)| {
        let nodes: Nodes = nodes
            .into_iter()
            .map(|(node, weight)| Weighted { node, weight })
            .collect();
        let sum: u32 = nodes.iter().map(|node| node.weight).sum();
        let least = nodes
            .iter()
            .map(|node| node.weight)
            .min()
            .expect("there is a node");
        let shares = sum.div_ceil(least) as usize;
        (nodes, maglev::entries(shares) + more)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn table_is_filled_as_the_model_says((nodes, entries) in nodes_and_entries()) {
        let table = build(&nodes, entries).expect("the table is long enough");
        prop_assert_eq!(table.table(), model(&nodes, entries));
    }

    #[test]
    fn order_of_the_nodes_does_not_matter((nodes, entries) in nodes_and_entries(), turn: usize) {
        let mut others = nodes.clone();
        others.rotate_left(turn % nodes.len());
        others.reverse();
        prop_assert_eq!(build(&nodes, entries), build(&others, entries));
    }

    #[test]
    fn every_node_has_its_share((nodes, entries) in nodes_and_entries()) {
        let table = build(&nodes, entries).expect("the table is long enough");
        let weights: u32 = nodes.iter().map(|node| node.weight).sum();
        for node in &nodes {
            let share = entries as f64 * f64::from(node.weight) / f64::from(weights);
            let has = entries_of(&table, node.node) as f64;
            prop_assert!((has - share).abs() <= 1.0 + 0.02 * share, "{has} entries, {share} expected");
            prop_assert!(has >= 98.0);
        }
    }

    #[test]
    fn nodes_are_found_in_the_table((nodes, entries) in nodes_and_entries(), key: u64) {
        let table = build(&nodes, entries).expect("the table is long enough");
        let mut found: Vec<_> = table.nodes().collect();
        found.sort();
        prop_assert!(found.into_iter().eq(nodes.iter().map(|node| node.node)));
        let offered: BTreeSet<_> = table.offers(Key::new(key)).collect();
        prop_assert_eq!(offered.len(), nodes.len());
    }

    #[test]
    fn nodes_of_any_table_are_found(table in prop::collection::vec(0_u16..9, 1..50)) {
        let all: BTreeSet<_> = table.iter().copied().collect();
        let mut found: Vec<_> = Maglev::stored(table).expect("it is not empty").nodes().collect();
        found.sort();
        prop_assert!(found.into_iter().eq(all));
    }

    #[test]
    fn offers_are_constant_within_a_range((nodes, entries) in nodes_and_entries(), position: u32) {
        let table = build(&nodes, entries).expect("the table is long enough");
        let end = table.piece_end(position);
        prop_assert!(end >= position);
        prop_assert_eq!(table.piece_end(end), end);
        let offers = |position| table.offers(Key::at(position)).collect::<Vec<_>>();
        prop_assert_eq!(offers(position), offers(end));
        prop_assert_eq!(offers(end)[0], table.owner(Key::new(Key::at(end).hash() | 0xffff_ffff)));
        if let Some(next) = end.checked_add(1) {
            // The next range starts at the next entry.
            let mut expected = offers(end);
            expected.rotate_left(1);
            prop_assert_eq!(offers(next), expected);
        }
    }
}

#[test]
fn model_notices_another_order_of_turns() {
    let nodes = alike([3, 1, 2]);
    let table = build(&nodes, 300).expect("the table is long enough");
    assert_eq!(table.table(), model(&nodes, 300));
    assert_ne!(table.table(), in_turns(&nodes, 300));
}

/// Envoy's tables have a configured length, and hosts beyond that number get no entries.
#[test]
fn more_nodes_than_entries_are_refused() {
    let nodes = alike(0..11);
    assert_eq!(build(&nodes, 1_009), Err(Refused::NoRoom { needed: 1_100 }));
    assert_eq!(build(&nodes, 5), Err(Refused::NoRoom { needed: 1_100 }));
}

#[test]
fn light_node_does_not_vanish_among_heavy_ones() {
    let nodes = [
        Weighted::new(1, 1_000),
        Weighted::new(2, 1),
        Weighted::new(3, 999),
    ];
    assert_eq!(
        build(&nodes, 199_999),
        Err(Refused::NoRoom { needed: 200_000 })
    );
    let table = build(&nodes, 200_000).expect("the table is long enough");
    assert_eq!(entries_of(&table, 2), 100);
}

/// A table whose length follows the number of nodes moves 90 to 99.9 % of all keys when one leaves.
#[test]
fn length_depends_on_the_memory_alone() {
    let entries = maglev::entries(128);
    let old = build(&alike(0..100), entries).expect("the table is long enough");
    let new = build(&alike(1..100), entries).expect("the table is long enough");
    assert_eq!(old.table().len(), entries);
    assert_eq!(new.table().len(), entries);
    let moved = stats::moved(&old, &new, 10_000).len();
    assert!(moved < 300, "{moved} of 10,000 keys moved");
}

/// The entries that change per entry of the leaving node, in tenths, averaged over ten nodes.
fn movement(nodes: u16, entries: usize) -> usize {
    let old = build(&alike(0..nodes), entries).expect("the table is long enough");
    let (mut changed, mut had) = (0, 0);
    for leaving in (0..nodes).step_by(usize::from(nodes / 10)) {
        let rest = alike((0..nodes).filter(|node| *node != leaving));
        let new = build(&rest, entries).expect("the table is long enough");
        let pairs = old.table().iter().zip(new.table());
        changed += pairs.filter(|(old, new)| old != new).count();
        had += entries_of(&old, leaving);
    }
    (10 * changed + had / 2) / had
}

#[slow]
#[test]
fn movement_is_as_documented() {
    let measured = [
        [
            movement(10, 1_000),
            movement(10, 10_000),
            movement(10, 65_537),
        ],
        [
            movement(100, 10_000),
            movement(100, 100_000),
            movement(100, 65_537),
        ],
        [movement(1_000, 100_000), movement(1_000, 1_000_000), 0],
    ];
    assert_eq!(measured, [[12, 11, 10], [27, 14, 16], [67, 31, 0]]);
}

/// A length with many divisors works as well as a prime one.
#[slow]
#[test]
fn length_need_not_be_prime() {
    let (prime, smooth) = (movement(100, 30_029), movement(100, 30_030));
    assert!(prime.abs_diff(smooth) <= 2, "{prime} and {smooth} tenths");
}

#[test]
fn keys_are_spread_evenly() {
    let table = build(&alike(0..50), maglev::entries(50)).expect("the table is long enough");
    let peak = stats::peak(&table, 1_000_000);
    assert!(peak < 1.03, "the busiest node has {peak} of the average");
}

#[test]
fn thousand_nodes_can_come_in_any_order() {
    let sorted = alike(0..1_000);
    let mut mixed = sorted.clone();
    mixed.sort_by_key(|node| hash::mix64(u64::from(node.node)));
    let entries = maglev::entries(1_000);
    assert_eq!(build(&mixed, entries), build(&sorted, entries));
    mixed[17].node = mixed[970].node;
    let twice = mixed[17].node;
    assert_eq!(build(&mixed, entries), Err(Refused::Duplicate(twice)));
}

#[test]
fn refused_set_leaves_the_table_as_it_was() {
    let mut scratch = vec![0; maglev::scratch(3, 300)];
    let mut table = build(&alike([1, 2, 3]), 300).expect("the table is long enough");
    let before = table.clone();
    let refused = [
        (vec![], Refused::NoNodes),
        (alike([5, 4, 5]), Refused::Duplicate(5)),
        (vec![Weighted::new(7, 0)], Refused::ZeroWeight(7)),
        (
            vec![Weighted::new(7, u32::MAX), Weighted::new(8, 1)],
            Refused::Overweight,
        ),
        (alike([1, 2, 3, 4]), Refused::NoRoom { needed: 400 }),
    ];
    for (nodes, why) in refused {
        assert_eq!(table.rebuild(&nodes, &mut scratch), Err(why));
        assert_eq!(table, before);
    }
    let needed = maglev::scratch(2, 300);
    let short = table.rebuild(&alike([1, 2]), &mut scratch[..needed - 1]);
    assert_eq!(short, Err(Refused::NoRoom { needed }));
    assert_eq!(table, before);
    assert_eq!(
        table.rebuild(&alike([1, 2]), &mut scratch[..needed]),
        Ok(())
    );
    assert_eq!(Ok(table), build(&alike([1, 2]), 300));
}

#[test]
fn constant_table_answers() {
    static TABLE: [u8; 4] = [7, 8, 7, 9];
    let table = Maglev::stored(&TABLE).expect("it is not empty");
    assert_eq!(table.owner(Key::at(0x3fff_ffff)), 7);
    assert_eq!(table.owner(Key::at(0x4000_0000)), 8);
    assert_eq!(table.owner(Key::at(u32::MAX)), 9);
    assert_eq!(table.piece_end(0), 0x3fff_ffff);
    assert_eq!(
        Maglev::<u8, _>::stored([]),
        Err(Refused::NoRoom { needed: 1 })
    );
}

#[test]
fn scratch_is_four_words_per_node_and_a_bit_per_entry() {
    assert_eq!(maglev::entries(3), 300);
    assert_eq!(
        [320, 321].map(|entries| maglev::scratch(3, entries)),
        [22, 23]
    );
}
