//! The work with one node, many nodes and very unequal weights, in comparisons of identifiers.

use std::collections::BTreeMap;
use std::num::{NonZeroU16, NonZeroU32, NonZeroU64};
use std::ops::Range;
use std::time::Duration;

use harness::work::{Counted, within};
use hashring::anchor::{Anchor, Place};
use hashring::balance::{Balancer, BoundedLoad, Caution};
use hashring::ketama::{self, Server};
use hashring::maglev::Maglev;
use hashring::migration::{Migration, Pace, Progress};
use hashring::partitions::Partitions;
use hashring::plan::{Chosen, Plan};
use hashring::replicas::{Candidates, Zones};
use hashring::ring::{Point, slots};
use hashring::{Key, Placement, Ranged, Weighted};

type Ring = hashring::ring::Ring<Counted, Vec<Point<Counted>>>;

/// The steps of one lookup of three copies. A walk round any of the rings here takes thousands.
const LOOKUP: u64 = 100;

/// A ring of nodes, each with its number of points.
fn ring(nodes: impl Iterator<Item = (u16, u32)>) -> Ring {
    let nodes: Vec<_> = nodes
        .map(|(id, points)| Weighted::new(Counted(id), points))
        .collect();
    let points = nodes.iter().map(|node| node.weight as usize).sum();
    Ring::new(
        vec![Point::default(); slots(points)],
        NonZeroU16::MIN,
        nodes,
    )
    .unwrap()
}

fn equal(ids: Range<u16>, points: u32) -> Ring {
    ring(ids.map(|id| (id, points)))
}

/// The first position of each range.
fn starts(placement: &impl Ranged) -> impl Iterator<Item = u32> {
    std::iter::successors(Some(0), |first| placement.piece_end(*first).checked_add(1))
}

#[track_caller]
fn assert_linear(old: &impl Ranged<Node = Counted>, new: &impl Ranged<Node = Counted>) {
    let ranges = (starts(old).count() + starts(new).count()) as u64;
    let plan = Plan::new(old, new).copies::<3>();
    assert!(within(LOOKUP * ranges, || plan.moves().count()) > 0);
}

/// Compares all ways to find the holders with a plain walk over the candidates.
fn assert_holders<const K: usize>(placement: &impl Ranged<Node = Counted>) {
    let mut previous = None;
    let mut pieces = placement.pieces::<K>(0);
    for first in starts(placement) {
        let mut expected = Vec::new();
        for node in placement.offers(Key::at(first)) {
            if expected.len() == K {
                break;
            }
            if !expected.contains(&node) {
                expected.push(node);
            }
        }

        let holders = placement.holders::<K>(Key::at(first));
        assert_eq!(holders.nodes(), expected);
        if let Some(previous) = previous.replace(holders) {
            assert_eq!(placement.holders_after(previous, first), holders);
        }
        let last = placement.piece_end(first);
        assert_eq!(pieces.next(), Some((last, holders)));
        assert_eq!(placement.pieces(last).next(), Some((last, holders)));
    }
    assert_eq!(pieces.next(), None);
}

#[test]
fn plan_is_linear_with_fewer_nodes_than_copies() {
    let three = equal(0..3, 300);
    for count in [1, 2] {
        let few = equal(0..count, 2_000);
        assert_linear(&few, &three);
        let table = Partitions::placed(vec![Counted(0); 2_000], &few).unwrap();
        assert_linear(&table, &three);
        assert_linear(&Maglev::stored(table.owners()).unwrap(), &three);
    }
    let server = [Server::new(Counted(0), b"only", 12)];
    let nginx = ketama::Ring::nginx(vec![Point::default(); ketama::slots(12)], &server);
    assert_linear(&nginx.unwrap(), &three);
}

#[test]
fn plan_only_compares_the_points_that_two_rings_share() {
    let (old, new) = (equal(0..1_000, 4), equal(0..1_001, 4));
    let plan = Plan::new(&old, &new).copies::<3>();
    assert!(within(5 * old.point_count() as u64, || plan.moves().count()) > 0);
}

#[test]
fn plan_is_linear_when_the_shared_points_have_fewer_nodes_than_copies() {
    let ring = equal(0..2, 2_000);
    let plan = Plan::new(&ring, &ring).copies::<3>();
    let ranges = 2 * ring.point_count() as u64;
    assert_eq!(within(LOOKUP * ranges, || plan.moves().count()), 0);
}

#[test]
fn plan_is_linear_when_the_last_holder_is_far_away() {
    let with_tiny = |id| ring([(0, 2_000), (1, 2_000), (id, 1)].into_iter());
    assert_linear(&with_tiny(2), &with_tiny(3));

    // Each node has one block of slots, as in Redis Cluster.
    let blocks = |len: u16| {
        let owners: Vec<_> = (0..3_000).map(|slot| Counted(slot / len)).collect();
        Partitions::stored(owners).unwrap()
    };
    assert_linear(&blocks(1_000), &blocks(750));
}

#[test]
fn plan_is_linear_with_fewer_zones_than_copies() {
    let spread = |ring: &Ring, key, slots: &mut [Counted; 3]| {
        let candidates = Candidates::new(ring, key, |node| [u32::from(node.0 % 2)]);
        assert_eq!(candidates.preferred(slots).len(), 3);
    };
    let old = Chosen::new(equal(0..4, 300), spread);
    let new = Chosen::new(equal(0..5, 300), spread);
    let plan = Plan::new(old, new).copies::<3>();
    assert!(within(2 * LOOKUP * 9 * 300, || plan.moves().count()) > 0);
}

#[test]
fn counted_zones_find_replicas_and_fallbacks_without_a_scan() {
    let ring = equal(0..1_000, 10);
    let zones = Zones::new(&ring, |node| [u32::from(node.0 % 2)]);
    for key in (0..100).map(Key::number) {
        let (candidates, mut slots, mut acting) =
            (zones.candidates(key), [Counted(0); 3], [None; 3]);
        let list = within(LOOKUP, || candidates.preferred(&mut slots));
        let is_up = |node: Counted| node.0 != list[1].0;
        within(3 * LOOKUP, || candidates.acting(list, is_up, &mut acting));
        assert!(acting.iter().all(Option::is_some));
        assert!(within(LOOKUP, || candidates.apart(&mut slots)).is_err());
    }
}

#[test]
fn plan_from_a_stopped_migration_is_linear_and_keeps_its_halves_apart() {
    let old = ring([(0, 1_000), (1, 1)].into_iter());
    let new = ring([(0, 1_000), (2, 1)].into_iter());
    let pace = Pace {
        rate: NonZeroU64::MAX,
        retry_after: Duration::ZERO,
        positions_max: NonZeroU32::MAX,
    };
    let half = Progress {
        moved: 1 << 31,
        opened: 1 << 31,
    };
    let plan = Plan::new(&old, &new).copies::<3>();
    let midway = Migration::<_, _, 1, 3>::restore(plan, pace, half).stop();
    assert_linear(&midway, &new);
    assert_eq!(Plan::new(&midway, &new).copies::<3>().moved().of(100), 50);
}

#[test]
fn shortened_walks_find_the_same_holders() {
    for count in 1..=6 {
        let ring = ring((0..count).zip([20, 1, 30, 2, 5, 1]));
        assert_holders::<2>(&ring);
        assert_holders::<4>(&ring);
        let table = Partitions::placed([Counted(0); 50], &ring).unwrap();
        assert_holders::<3>(&table);
        assert_holders::<3>(&Maglev::stored(table.owners()).unwrap());
    }
}

#[test]
fn coinciding_points_do_not_mislead_a_shortened_walk() {
    // The first two nodes have a point in common. The smaller one owns it, and is heavy so that a
    // walk meets it again before the other.
    for third in 0..4 {
        let ring = ring([(8_065, 100), (10_441, 8), (third, 30)].into_iter());
        assert_eq!(starts(&ring).count(), ring.point_count());
        assert_holders::<2>(&ring);
        assert_holders::<3>(&ring);
    }
}

#[test]
fn changed_and_stored_rings_know_all_their_nodes() {
    let mut changed = equal(0..3, 50);
    changed.remove(Counted(1)).unwrap();
    changed.insert(Counted(7)).unwrap();
    let stored = Ring::stored(changed.points().collect(), NonZeroU16::MIN).unwrap();
    let built = ring([(0, 50), (7, 1), (2, 50)].into_iter());
    for ring in [changed, stored, built] {
        assert_holders::<4>(&ring);
        for key in starts(&ring).map(Key::at) {
            assert_eq!(ring.find_offer(key, |node| node.0 == 7), Some(Counted(7)));
        }
    }
}

#[test]
fn least_is_exact_for_many_nodes() {
    let old = equal(0..70, 3);
    let reweighted = ring((0..70).map(|id| (id, 1 + u32::from(id) % 5)));
    for new in [
        equal(0..71, 3),
        equal(1..70, 3),
        equal(30..120, 4),
        reweighted,
    ] {
        let plan = Plan::new(&old, &new).copies::<2>();
        let mut balances = BTreeMap::<Counted, i64>::new();
        for moving in plan.moves() {
            let size = moving.positions.share().positions() as i64;
            *balances.entry(moving.to).or_default() += size;
            *balances.entry(moving.from).or_default() -= size;
        }
        let gains: i64 = balances.into_values().filter(|gain| *gain > 0).sum();
        assert_eq!(plan.least().positions(), gains as u64);
    }
}

#[test]
fn least_is_linear_when_one_of_a_thousand_nodes_joins_or_leaves() {
    let others = (0..1_000).filter(|id| *id != 500).map(|id| (id, 4));
    let with = ring(others.clone().chain([(500, 400)]));
    let without = ring(others);
    for plan in [Plan::new(&without, &with), Plan::new(&with, &without)] {
        let least = within(25 * with.point_count() as u64, || plan.least());
        assert_eq!(least, plan.moved());
    }
}

#[test]
fn lookups_do_not_search_the_ring_for_a_missing_node() {
    let mut ring = equal(0..3, 2_000);
    ring.remove(Counted(2)).unwrap();
    let key = Key::number(1);
    let holders = within(LOOKUP, || ring.holders::<3>(key));
    assert_eq!(holders.nodes().len(), 2);

    let candidates = Candidates::new(&ring, key, |_| []);
    let mut slots = [Counted(0); 3];
    assert_eq!(
        within(LOOKUP, || candidates.preferred(&mut slots)),
        holders.nodes()
    );
    let mut acting = [None; 2];
    within(LOOKUP, || {
        candidates.acting(holders.nodes(), |_| false, &mut acting)
    });
    assert_eq!(acting, [None; 2]);
}

#[test]
fn bounded_loads_do_not_search_a_ring_whose_nodes_are_full() {
    // The ring has not heard of the second node yet.
    let ring = equal(0..1, 4_000);
    let nodes = [Counted(0), Counted(1)];
    let fill = || Partitions::bounded([Counted(0); 100], &ring, &nodes, 0, &mut [0; 2]);
    let table = within(100 * LOOKUP, fill).unwrap();
    assert_eq!(table.partitions_of(Counted(1)).count(), 50);

    let mut balancer = Balancer::<_, _, 2>::new(BoundedLoad::new(&ring, 0), Caution::default());
    balancer.insert(Counted(1), Duration::ZERO).unwrap();
    let request = within(LOOKUP, || balancer.pick(Duration::ZERO, Key::number(1)));
    assert_eq!(request.unwrap().node(), Counted(1));
}

#[test]
fn largest_anchor_is_built_in_linear_time_from_a_sorted_list() {
    let nodes: Vec<_> = (0..u16::MAX).map(Counted).collect();
    let memory = vec![Place::unused(Counted(0)); nodes.len()];
    let anchor = within(2 * nodes.len() as u64, || Anchor::new(memory, &nodes));
    assert_eq!(anchor.unwrap().nodes().count(), nodes.len());
}
