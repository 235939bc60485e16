//! The guarantees of `Ring`.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::num::NonZeroU16;

use hashring::hash::mix64;
use hashring::ring::{Point, Ring, slots};
use hashring::{Key, Placement, Ranged, Refused, Weighted};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use crate::stats::{keys, loads, moved};

type Slots<I> = Vec<Point<I>>;

fn ring<I: hashring::Identifier + Default>(
    points: u16,
    slot_count: usize,
    nodes: impl IntoIterator<Item = impl Into<Weighted<I>>>,
) -> Result<Ring<I, Slots<I>>, Refused<I>> {
    let points = NonZeroU16::new(points).expect("a ring has points");
    Ring::new(vec![Point::default(); slot_count], points, nodes)
}

proptest! {
    #[test]
    fn ring_depends_on_nothing_but_its_nodes(
        start in btree_map(0..20_u8, 1..4_u32, 1..8),
        changes in vec((any::<bool>(), 0..20_u8, 0..4_u32), 0..24),
        slot_count in 150..400_usize,
    ) {
        let weighted = |nodes: &BTreeMap<u8, u32>| {
            let nodes = nodes.iter().rev();
            nodes.map(|(node, weight)| Weighted::new(*node, *weight)).collect::<Vec<_>>()
        };
        let mut model = start;
        let mut changed = ring(7, slot_count, weighted(&model)).expect("there is room");
        for (is_insert, node, weight) in changes {
            let before = changed.clone();
            let needed = before.point_count() + 7 * weight as usize + 1;
            let result = if is_insert {
                changed.insert(Weighted::new(node, weight))
            } else {
                changed.remove(node)
            };
            let expected = match (is_insert, model.contains_key(&node)) {
                (true, _) if weight == 0 => Err(Refused::ZeroWeight(node)),
                (true, true) => Err(Refused::Duplicate(node)),
                (true, false) if needed > slot_count => Err(Refused::NoRoom { needed }),
                (false, false) => Err(Refused::Unknown(node)),
                (false, true) if model.len() == 1 => Err(Refused::NoNodes),
                _ => Ok(()),
            };
            prop_assert_eq!(result, expected);
            if result.is_err() {
                prop_assert!(before == changed);
                continue;
            }
            if is_insert {
                model.insert(node, weight);
            } else {
                model.remove(&node);
            }
            for node in 0..20 {
                prop_assert_eq!(changed.weight(node), model.get(&node).copied());
                prop_assert_eq!(changed.contains(node), model.contains_key(&node));
            }
            let fresh = ring(7, 1000, weighted(&model)).expect("there is room");
            prop_assert!(fresh == changed);
            prop_assert_eq!(moved(&fresh, &changed, 100), []);
            let mut nodes: Vec<_> = changed.nodes().collect();
            nodes.sort_unstable();
            prop_assert!(nodes.iter().eq(model.keys()));
        }
    }
}

/// Each node's exact share of the ring, relative to its fair share.
fn shares(ring: &Ring<u32, Slots<u32>>) -> BTreeMap<u32, f64> {
    let mut widths: BTreeMap<_, u64> = BTreeMap::new();
    let mut start = 0;
    loop {
        let end = ring.piece_end(start);
        assert_eq!(ring.owner(Key::at(start)), ring.owner(Key::at(end)));
        *widths.entry(ring.owner(Key::at(start))).or_default() += u64::from(end - start) + 1;
        let Some(next) = end.checked_add(1) else {
            break;
        };
        start = next;
    }
    assert_eq!(widths.values().sum::<u64>(), 1 << 32);
    let weights = widths
        .keys()
        .map(|node| ring.weight(*node).expect("an owner is there"));
    let even = (1_u64 << 32) as f64 / f64::from(weights.sum::<u32>());
    let share = |(node, width)| {
        let weight = ring.weight(node).expect("an owner is there");
        (node, width as f64 / even / f64::from(weight))
    };
    widths.into_iter().map(share).collect()
}

/// The 90th percentile of the peak load over `sets` sets of nodes.
fn p90_peak(nodes: u32, points: u16, sets: u32) -> f64 {
    let peak = |set: u32| {
        let nodes = set * nodes..(set + 1) * nodes;
        let slot_count = slots(nodes.len() * usize::from(points));
        let ring = ring(points, slot_count, nodes).expect("there is room");
        shares(&ring).into_values().fold(0.0, f64::max)
    };
    let mut peaks: Vec<f64> = (0..sets).map(peak).collect();
    peaks.sort_by(f64::total_cmp);
    peaks[peaks.len() * 9 / 10]
}

#[slow]
#[test]
fn table_of_points_is_true() {
    for (nodes, points, with_160) in [(3, 320, 1.12), (10, 640, 1.18), (100, 1024, 1.25)] {
        let peak = p90_peak(nodes, points, 20);
        assert!(peak < 1.10, "{nodes} nodes: {peak}");
        let peak = p90_peak(nodes, 160, 20);
        assert!((peak - with_160).abs() < 0.04, "{nodes} nodes: {peak}");
    }
    let peak = p90_peak(1000, 1536, 1);
    assert!(peak < 1.10, "1000 nodes: {peak}");
    assert_eq!(size_of::<Point<u32>>() * slots(10 * 640), 102_408);
}

#[test]
fn load_follows_the_weights() {
    let nodes = (1..=10).map(|node| Weighted::new(node, node));
    let ring = ring(512, slots(55 * 512), nodes).expect("there is room");
    for (node, share) in shares(&ring) {
        assert!((0.85..1.15).contains(&share), "{node}: {share}");
    }
}

#[test]
fn only_keys_of_the_node_that_comes_or_goes_move() {
    let all = ring(40, slots(400), 0..10_u32).expect("there is room");
    for node in 0..10 {
        let mut fewer = all.clone();
        fewer.remove(node).expect("there are others");
        let moved = moved(&all, &fewer, 10_000);
        assert!(moved.iter().all(|(from, to)| *from == node && *to != node));
        assert_eq!(moved.len() as u64, loads(&all, 10_000)[&node]);
        // They are divided among the others.
        let heirs: std::collections::BTreeSet<_> = moved.iter().map(|(_, to)| to).collect();
        assert!(heirs.len() > 5, "{heirs:?}");
    }
}

#[test]
fn node_and_replica_numbers_are_not_concatenated() {
    // Concatenating "1" + "11" and "11" + "1" gives the same label. Here such points do not
    // collide.
    let ring = ring(200, slots(40_000), 0..200_u32).expect("there is room");
    let mut start = 0;
    let mut pieces = 0;
    while let Some(next) = ring.piece_end(start).checked_add(1) {
        pieces += 1;
        start = next;
    }
    // Hardly any two of 40,000 points collide among 2^32 positions.
    assert!(pieces >= 39_998, "{pieces}");
}

#[test]
fn offers_are_all_points_clockwise_from_the_key() {
    let ring = ring(5, slots(50), 0..10_u32).expect("there is room");
    for key in keys(1000) {
        let offers: Vec<_> = ring.offers(key).collect();
        assert_eq!(offers.len(), 50);
        assert_eq!(offers[0], ring.owner(key));
        if let Some(next) = ring.piece_end(key.position()).checked_add(1) {
            assert_eq!(offers[1], ring.owner(Key::at(next)));
        }
        for node in 0..10 {
            assert_eq!(offers.iter().filter(|offer| **offer == node).count(), 5);
        }
    }
}

#[test]
fn ring_without_room_says_how_much_it_needs() {
    let refused = |slot_count| ring(10, slot_count, 0..3_u8).err();
    assert_eq!(refused(0), Some(Refused::NoRoom { needed: 31 }));
    assert_eq!(refused(30), Some(Refused::NoRoom { needed: 31 }));
    assert_eq!(refused(31), None);
}

/// It must not try to compute the points, which are 4,294 billion.
#[test]
fn ring_without_room_for_huge_weights_says_so_at_once() {
    let heavy = (0..1000_u16).map(|node| Weighted::new(node, u32::MAX));
    let needed = 1000 * u32::MAX as usize + 1;
    let refused = ring::<u16>(1, 100, heavy).err();
    assert_eq!(refused, Some(Refused::NoRoom { needed }));
}

#[test]
fn nodes_that_make_no_ring_are_refused() {
    let refused = |nodes: &[(u8, u32)]| {
        let nodes = nodes
            .iter()
            .map(|(node, weight)| Weighted::new(*node, *weight));
        ring(10, 100, nodes).err()
    };
    assert_eq!(refused(&[]), Some(Refused::NoNodes));
    assert_eq!(refused(&[(1, 1), (2, 0)]), Some(Refused::ZeroWeight(2)));
    assert_eq!(
        refused(&[(1, 2), (2, 1), (1, 1)]),
        Some(Refused::Duplicate(1))
    );
    assert_eq!(refused(&[(1, 1), (2, u32::MAX)]), Some(Refused::Overweight));
}

#[test]
fn ring_from_precomputed_points_gives_the_same_owners() {
    let built = ring(30, 500, [1, 7, 9, 200_u8]).expect("there is room");
    let points: Vec<_> = built.points().collect();
    let thirty = NonZeroU16::new(30).expect("it is not 0");
    // Memory that cannot be written to.
    let flash: &[Point<u8>] = &points;
    let restored = Ring::stored(flash, thirty).expect("these are the points of a ring");
    assert_eq!(restored.weight(7), Some(1));
    assert!(restored.points().eq(built.points()));
    assert_eq!(moved(&built, &restored, 10_000), []);
    for point in flash {
        for position in [point.position, point.position.wrapping_add(1)] {
            let key = Key::at(position);
            assert_eq!(built.owner(key), restored.owner(key));
            assert!(built.offers(key).eq(restored.offers(key)));
        }
    }
    assert!(Ring::stored(points.clone(), thirty).expect("the same") == built);
}

#[test]
fn points_that_are_not_those_of_a_ring_are_refused() {
    let three = NonZeroU16::new(3).expect("it is not 0");
    let points: Vec<_> = ring(3, 20, [1, 2_u8])
        .expect("there is room")
        .points()
        .collect();
    let accepts = |points: &[Point<u8>]| Ring::stored(points, three).is_some();
    assert!(accepts(&points));
    assert!(!accepts(&[]));
    assert!(Ring::stored(&points[..], NonZeroU16::MIN).is_some());
    assert!(Ring::stored(&points[..], NonZeroU16::new(2).expect("it is not 0")).is_none());
    for index in 0..points.len() {
        let mut missing = points.clone();
        missing.remove(index);
        assert!(!accepts(&missing));
        let mut twice = points.clone();
        twice.insert(index, points[index]);
        assert!(!accepts(&twice));
        let mut elsewhere = points.clone();
        elsewhere[index].position ^= 1;
        assert!(!accepts(&elsewhere));
        let mut disordered = points.clone();
        disordered.swap(0, index);
        assert_eq!(accepts(&disordered), index == 0);
    }
}

/// A number whose `mix64` is `mixed`.
fn unmix64(mixed: u64) -> u64 {
    let unshift = |value: u64, by: u32| (0..64 / by).fold(value, |known, _| value ^ (known >> by));
    let inverse = |odd: u64| {
        (0..6).fold(odd, |guess, _| {
            guess.wrapping_mul(2_u64.wrapping_sub(odd.wrapping_mul(guess)))
        })
    };
    let value = unshift(mixed, 31).wrapping_mul(inverse(0x94d0_49bb_1331_11eb));
    let value = unshift(value, 27).wrapping_mul(inverse(0xbf58_476d_1ce4_e5b9));
    unshift(value, 30)
}

fn mix32(number: u32) -> u32 {
    let mixed = (number ^ (number >> 16)).wrapping_mul(0x85eb_ca6b);
    let mixed = (mixed ^ (mixed >> 13)).wrapping_mul(0xc2b2_ae35);
    mixed ^ (mixed >> 16)
}

#[test]
fn adversarial_identifiers_lose_no_point() {
    // The first point of each node is at the same position.
    let chosen = |inner: u32| {
        let outer = 12345 ^ mix32(inner);
        unmix64((u64::from(outer) << 32) | u64::from(inner))
    };
    let nodes: Vec<u64> = (0..2000).map(chosen).collect();
    assert!(
        nodes
            .iter()
            .zip(0..)
            .all(|(node, inner)| mix64(*node) & 0xffff_ffff == inner)
    );
    let mut ring = ring(1, slots(2000), nodes.iter().copied()).expect("there is room");
    let everywhere = mix32(12345);
    assert_eq!(ring.piece_end(0), everywhere);
    assert_eq!(ring.piece_end(everywhere + 1), u32::MAX);
    assert_eq!(Some(ring.owner(Key::at(7))), nodes.iter().min().copied());
    for node in &nodes[1..] {
        assert!(ring.contains(*node));
        assert_eq!(ring.remove(*node), Ok(()));
    }
    assert!(ring.nodes().eq([nodes[0]]));
    for node in &nodes[1..] {
        assert_eq!(ring.insert(*node), Ok(()));
    }
    assert_eq!(ring.nodes().count(), 2000);
}

#[test]
fn rings_compare_hash_and_print_by_their_nodes() {
    let single = |slot_count, node| ring::<u8>(7, slot_count, [Weighted::new(node, 2)]).unwrap();
    let [small, large, other] = [single(15, 1_u8), single(99, 1), single(15, 2)];
    assert_eq!(small, large);
    assert_ne!(small, other);
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    assert_eq!(hasher.hash_one(&small), hasher.hash_one(&large));
    assert_ne!(hasher.hash_one(&small), hasher.hash_one(&other));
    assert_eq!(format!("{small:?}"), "{1: Some(2)}");
}

#[test]
fn inserted_node_needs_one_slot_beyond_all_points() {
    for (slot_count, result, points) in [
        (14, Err(Refused::NoRoom { needed: 15 }), 7),
        (15, Ok(()), 14),
    ] {
        let mut ring = ring::<u8>(7, slot_count, [Weighted::new(1_u8, 1)]).unwrap();
        assert_eq!(ring.insert(Weighted::new(2, 1)), result);
        assert_eq!(ring.point_count(), points);
    }
}
