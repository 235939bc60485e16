//! `Plan` against a lookup of every position.

pub(crate) mod explicit;
mod shared;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use hashring::plan::{Chosen, Move, Plan, Positions};
use hashring::ring::{Point, Ring, slots};
use hashring::{Key, Placement, Ranged, basis};
use proptest::prelude::*;

use crate::stats;
use explicit::Explicit;

/// Every position near a boundary of the test placements, and one for the whole middle, each with
/// the number of positions that it stands for.
fn positions() -> impl Iterator<Item = (u32, u64)> {
    let middle = u64::from(u32::MAX) + 1 - 64 - 8;
    let last = (u32::MAX - 7..=u32::MAX).map(|position| (position, 1));
    (0..64)
        .map(|position| (position, 1))
        .chain([(64, middle)])
        .chain(last)
}

/// The first `K` distinct offers.
fn owners<const K: usize>(toy: &Explicit, position: u32) -> Vec<u8> {
    let mut owners = Vec::new();
    for node in toy.offers(Key::at(position)) {
        if owners.len() < K && !owners.contains(&node) {
            owners.push(node);
        }
    }
    owners
}

/// The changes of owner, by looking up each position.
fn differences(old: &Explicit, new: &Explicit) -> Vec<(u32, u8, u8)> {
    let owners = positions().map(|(position, _)| {
        let key = Key::at(position);
        (position, old.owner(key), new.owner(key))
    });
    owners.filter(|(_, from, to)| from != to).collect()
}

/// The changes of owner according to the plan.
fn planned(old: &Explicit, new: &Explicit) -> Vec<(u32, u8, u8)> {
    let moves: Vec<_> = Plan::new(old, new).moves().collect();
    let at = |position| {
        let holds = move |moving: &&Move<u8>| moving.positions.contains(Key::at(position));
        moves
            .iter()
            .filter(holds)
            .map(move |moving| (position, moving.from, moving.to))
    };
    positions().flat_map(|(position, _)| at(position)).collect()
}

/// The total of the nodes' net gains, by looking up each position.
fn gains<const K: usize>(old: &Explicit, new: &Explicit) -> u64 {
    let mut balance = BTreeMap::<u8, i64>::new();
    for (position, count) in positions() {
        for node in owners::<K>(old, position) {
            *balance.entry(node).or_default() -= count as i64;
        }
        for node in owners::<K>(new, position) {
            *balance.entry(node).or_default() += count as i64;
        }
    }
    balance.values().map(|gain| (*gain).max(0) as u64).sum()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn moves_are_the_positions_whose_owner_differs(old in Explicit::any(), new in Explicit::any()) {
        prop_assert_eq!(planned(&old, &new), differences(&old, &new));
    }

    #[test]
    fn moves_are_in_order_and_as_few_as_can_be(old in Explicit::any(), new in Explicit::any()) {
        let plan = Plan::new(&old, &new);
        let moves: Vec<_> = plan.moves().collect();
        for pair in moves.windows(2) {
            let [one, next] = pair else { continue };
            prop_assert!(one.positions.last < next.positions.first);
            let touch = one.positions.last + 1 == next.positions.first;
            prop_assert!(!touch || (one.from, one.to) != (next.from, next.to));
        }
    }

    #[test]
    fn sizes_are_exact(old in Explicit::any(), new in Explicit::any()) {
        let plan = Plan::new(&old, &new);
        let differ = |position| old.owner(Key::at(position)) != new.owner(Key::at(position));
        let moved: u64 = positions().filter(|(position, _)| differ(*position)).map(|(_, count)| count).sum();
        prop_assert_eq!(plan.moved().positions(), moved);
        prop_assert_eq!(plan.least().positions(), gains::<1>(&old, &new));
        prop_assert_eq!(plan.copies::<3>().least().positions(), gains::<3>(&old, &new));
    }

    #[test]
    fn copies_and_drops_lead_from_the_old_owners_to_the_new(old in Explicit::any(), new in Explicit::any()) {
        let plan = Plan::new(&old, &new).copies::<3>();
        let moves: Vec<_> = plan.moves().collect();
        let drops: Vec<_> = plan.drops().collect();
        for (position, _) in positions() {
            let key = Key::at(position);
            let before = owners::<3>(&old, position);
            let mut now: BTreeSet<u8> = before.iter().copied().collect();
            for moving in moves.iter().filter(|moving| moving.positions.contains(key)) {
                prop_assert!(now.insert(moving.to), "{moving:?} is there already");
                let sources: Vec<_> = plan.sources(*moving).collect();
                prop_assert_eq!(sources[0], moving.from);
                let sources: BTreeSet<u8> = sources.into_iter().collect();
                prop_assert_eq!(sources, before.iter().copied().collect());
            }
            for (_, node) in drops.iter().filter(|(positions, _)| positions.contains(key)) {
                prop_assert!(now.remove(node), "{node} has nothing to drop");
            }
            prop_assert_eq!(now, owners::<3>(&new, position).into_iter().collect());
        }
    }

    #[test]
    fn one_copy_is_the_plain_plan(old in Explicit::any(), new in Explicit::any()) {
        let plan = Plan::new(&old, &new);
        prop_assert!(plan.moves().eq(plan.copies::<1>().moves()));
        prop_assert!(plan.drops().eq(plan.moves().map(|moving| (moving.positions, moving.from))));
    }

    #[test]
    fn a_node_that_joins_a_ring_takes_only_what_it_must(
        nodes in prop::collection::btree_set(0_u8..40, 4..25),
        newcomer in 40_u8..50,
    ) {
        let nodes: Vec<u8> = nodes.into_iter().collect();
        let more: Vec<u8> = nodes.iter().copied().chain([newcomer]).collect();
        let (small, large) = (Explicit::ring(&nodes, 8), Explicit::ring(&more, 8));

        let joining = Plan::new(&small, &large);
        prop_assert!(joining.moves().all(|moving| moving.to == newcomer));
        prop_assert_eq!(joining.moved(), joining.least());
        prop_assert!(joining.moved().positions() > 0);

        let leaving = Plan::new(&large, &small);
        prop_assert!(leaving.moves().all(|moving| moving.from == newcomer));
        prop_assert_eq!(leaving.moved(), leaving.least());
        prop_assert_eq!(leaving.moved(), joining.moved());

        // With three copies, each move transfers one replica, to the joining node or from the
        // leaving one.
        let joining = joining.copies::<3>();
        prop_assert!(joining.moves().all(|moving| moving.to == newcomer));
        prop_assert_eq!(joining.moved(), joining.least());
        let leaving = leaving.copies::<3>();
        prop_assert!(leaving.moves().all(|moving| moving.from == newcomer));
        prop_assert_eq!(leaving.moved(), leaving.least());
    }
}

#[slow]
#[test]
fn a_real_ring_moves_no_more_than_it_must() {
    let points = NonZeroU16::new(32).unwrap();
    let memory = || vec![Point::new(0, 0_u8); slots(21 * 32)];
    let small = Ring::new(memory(), points, 0..20).unwrap();
    let large = Ring::new(memory(), points, 0..21).unwrap();
    let (joining, leaving) = (Plan::new(&small, &large), Plan::new(&large, &small));
    assert!(joining.moves().all(|moving| moving.to == 20));
    assert!(leaving.moves().all(|moving| moving.from == 20));
    assert_eq!(joining.moved(), joining.least());
    assert_eq!(leaving.moved(), joining.moved());
    let moved = stats::moved(&small, &large, 100_000);
    assert!(joining.moved().of(100_000).abs_diff(moved.len() as u64) < 400);
    for key in stats::keys(2_000) {
        let planned = joining
            .moves()
            .find(|moving| moving.positions.contains(key));
        let from_to = planned.map(|moving| (moving.from, moving.to));
        let owners = (small.owner(key), large.owner(key));
        assert_eq!(from_to, (owners.0 != owners.1).then_some(owners));
    }

    let copies = joining.copies::<3>();
    assert!(copies.moves().all(|moving| moving.to == 20));
    assert_eq!(copies.moved(), copies.least());
}

#[test]
fn a_boundary_that_is_off_by_one_is_detected() {
    let old = Explicit::new([(9, 1), (u32::MAX, 2)]);
    let new = Explicit::new([(19, 1), (u32::MAX, 2)]);
    let wrong = Explicit::new([(20, 1), (u32::MAX, 2)]);
    assert_eq!(planned(&old, &new), differences(&old, &new));
    assert_ne!(planned(&old, &wrong), differences(&old, &new));
}

#[test]
fn needless_movement_shows_in_the_totals() {
    // Two nodes swap halves: everything moves, and no node gains anything.
    let old = Explicit::new([(u32::MAX / 2, 1), (u32::MAX, 2)]);
    let new = Explicit::new([(u32::MAX / 2, 2), (u32::MAX, 1)]);
    let plan = Plan::new(&old, &new);
    assert_eq!(plan.moved().to_string(), "100.00 %");
    assert_eq!(plan.least().to_string(), "0.00 %");
}

#[test]
fn replaced_node_is_the_source() {
    // Node 4 replaces node 1. A write that only 1 and 2 acknowledged must still be on two nodes
    // afterwards.
    let old = Explicit {
        pieces: vec![(u32::MAX, vec![3, 1, 2])],
    };
    let new = Explicit {
        pieces: vec![(u32::MAX, vec![2, 4, 3])],
    };
    let plan = Plan::new(&old, &new).copies::<3>();
    let positions = Positions {
        first: 0,
        last: u32::MAX,
    };
    let moving = Move {
        positions,
        from: 1,
        to: 4,
    };
    assert!(plan.moves().eq([moving]));
    assert!(plan.drops().eq([(positions, 1)]));

    // If node 1 is dead, the others have the data too.
    let source = plan.sources(moving).find(|node| *node != 1);
    assert_eq!(source, Some(3));
}

#[test]
fn a_cluster_that_is_too_small_for_its_copies_drops_nothing_when_it_grows() {
    let old = Explicit::ring(&[1, 2], 4);
    let new = Explicit::ring(&[1, 2, 3], 4);
    let plan = Plan::new(&old, &new).copies::<3>();
    assert!(plan.moves().all(|moving| moving.to == 3));
    assert_eq!(plan.moved().to_string(), "100.00 %");
    assert_eq!(plan.drops().count(), 0);
}

#[test]
fn copies_can_be_kept_apart() {
    // A node's zone is its tens digit.
    let old = Explicit::ring(&[11, 12, 21, 22], 16);
    let new = Explicit::ring(&[11, 12, 13, 21, 22], 16);
    let apart = |ring: &&Explicit, key: Key, slots: &mut [u8; 2]| {
        let [owner, second] = slots;
        let mut offers = ring.offers(key);
        *second = offers
            .find(|node| node / 10 != *owner / 10)
            .expect("there are two zones");
    };
    let plan = Plan::new(Chosen::new(&old, apart), Chosen::new(&new, apart)).copies::<2>();
    assert!(plan.moves().count() > 0);
    for moving in plan.moves() {
        assert_eq!((moving.from / 10, moving.to), (1, 13), "{moving:?}");
    }
}

#[test]
fn shares_are_rounded_to_the_nearest() {
    let share = |count: u32| {
        Positions {
            first: 1,
            last: count,
        }
        .share()
    };
    assert_eq!(share(0).positions(), 0);
    assert_eq!(share(1 << 31).of(1_000_000), 500_000);
    assert_eq!((share(1 << 30).of(2), share((1 << 30) - 1).of(2)), (1, 0));
    assert_eq!(share(429_496_730).to_string(), "10.00 %");
    assert_eq!(share(u32::MAX).of(u64::MAX), u64::MAX - (1 << 32));
    let all = Positions {
        first: 0,
        last: u32::MAX,
    };
    assert_eq!(
        (all.share().positions(), all.share().of(u64::MAX)),
        (1 << 32, u64::MAX)
    );
    let none = Positions { first: 5, last: 3 };
    assert_eq!(none.share().positions(), 0);
}

/// A faulty placement whose last range ends before it starts.
struct Backwards;

impl Placement for Backwards {
    type Node = u8;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u8 {
        u8::from(key.position() > u32::MAX - 5)
    }

    fn nodes(&self) -> impl Iterator<Item = u8> {
        [0, 1].into_iter()
    }
}

impl Ranged for Backwards {
    fn piece_end(&self, position: u32) -> u32 {
        if position > u32::MAX - 5 {
            3
        } else {
            u32::MAX - 5
        }
    }
}

#[test]
fn inverted_range_does_not_stall_the_plan() {
    let all = Explicit::new([(u32::MAX, 0)]);
    let positions = Positions {
        first: u32::MAX - 4,
        last: u32::MAX,
    };
    assert!(Plan::new(&all, &Backwards).moves().eq([Move {
        positions,
        from: 0,
        to: 1
    }]));
}
