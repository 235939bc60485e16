//! Plans between rings with points in common, against plans that visit every range.

use std::iter;
use std::num::NonZeroU16;

use hashring::ketama::{self, Server};
use hashring::plan::Plan;
use hashring::ring::{Point, Ring};
use hashring::{Key, Placement, Ranged, Weighted, basis};
use proptest::collection::vec;
use proptest::prelude::*;

use super::explicit::Explicit;

/// A ring with any points, in order. They may coincide or be repeated.
struct Listed(Vec<Point<u8>>);

impl Placement for Listed {
    type Node = u8;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u8 {
        self.offers(key).next().unwrap()
    }

    fn nodes(&self) -> impl Iterator<Item = u8> {
        (0..=u8::MAX).filter(|node| self.0.iter().any(|point| point.node == *node))
    }

    fn offers(&self, key: Key) -> impl Iterator<Item = u8> {
        let points = self.ring_points(key.position()).iter().chain(&self.0);
        points.map(|point| point.node)
    }
}

impl Ranged for Listed {
    fn piece_end(&self, position: u32) -> u32 {
        let next = self.ring_points(position).first();
        next.map_or(u32::MAX, |point| point.position)
    }

    fn ring_points(&self, position: u32) -> &[Point<u8>] {
        &self.0[self.0.partition_point(|point| point.position < position)..]
    }
}

/// The same ranges and offers, without points that a plan could skip.
fn explicit(placement: &impl Ranged<Node = u8>) -> Explicit {
    let first = placement.piece_end(0);
    let next = |end: &u32| Some(placement.piece_end(end.checked_add(1)?));
    let pieces = iter::successors(Some(first), next)
        .map(|end| (end, placement.offers(Key::at(end)).collect()))
        .collect();
    Explicit { pieces }
}

fn assert_same_plans(old: &impl Ranged<Node = u8>, new: &impl Ranged<Node = u8>) {
    fn assert_same<const K: usize>(
        plan: Plan<impl Ranged<Node = u8>, impl Ranged<Node = u8>, K>,
        model: Plan<&Explicit, &Explicit, K>,
    ) {
        assert_eq!(Vec::from_iter(plan.moves()), Vec::from_iter(model.moves()));
        assert_eq!(Vec::from_iter(plan.drops()), Vec::from_iter(model.drops()));
    }
    let (old_model, new_model) = (explicit(old), explicit(new));
    let (plan, model) = (Plan::new(old, new), Plan::new(&old_model, &new_model));
    assert_same::<1>(plan, model);
    assert_same::<2>(plan.copies(), model.copies());
    assert_same::<3>(plan.copies(), model.copies());
}

/// Points that often coincide, at both ends of the ring. Most belong to two of the nodes.
fn point() -> impl Strategy<Value = Point<u8>> {
    let position = prop_oneof![0..60_u32, u32::MAX - 20..=u32::MAX];
    let node = prop_oneof![3 => 0..2_u8, 1 => 2..6_u8];
    (position, node).prop_map(|(position, node)| Point::new(position, node))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn skipping_shared_points_misses_no_change(
        shared in vec((point(), [1..4_usize, 1..4_usize]), 1..100),
        own in [vec(point(), 0..4), vec(point(), 0..4)],
    ) {
        let [old, new] = [0, 1].map(|side| {
            let shared = shared
                .iter()
                .flat_map(|(point, times)| iter::repeat_n(*point, times[side]));
            let mut points: Vec<_> = shared.chain(own[side].iter().copied()).collect();
            points.sort_unstable();
            Listed(points)
        });
        assert_same_plans(&old, &new);
    }

    #[test]
    fn rings_in_memories_of_any_size_have_the_same_plan(
        weights in vec(1..30_u32, 1..8),
        changed in (0..9_u8, 1..6_u32),
        spare in [1..200_usize, 1..200_usize],
    ) {
        let old: Vec<_> = (0..).zip(weights).collect();
        let kept = old.iter().copied().filter(|(node, _)| *node != changed.0);
        let new: Vec<_> = kept.chain([changed]).collect();
        let [old, new] = [(old, spare[0]), (new, spare[1])].map(|(nodes, spare)| {
            let points: u32 = nodes.iter().map(|(_, weight)| weight).sum();
            let memory = vec![Point::default(); points as usize + spare];
            let nodes = nodes.into_iter().map(|(node, weight)| Weighted::new(node, weight));
            Ring::<u8, _>::new(memory, NonZeroU16::MIN, nodes).unwrap()
        });
        assert_same_plans(&old, &new);
        assert_same_plans(&new, &old);
    }
}

#[test]
fn ketama_rings_have_the_same_plan() {
    let servers = [
        Server::new(0, b"a", 1),
        Server::new(1, b"b", 2),
        Server::new(2, b"c", 1),
        Server::new(3, b"d", 1),
    ];
    let [old, new] = [&servers[..3], &servers].map(|servers| {
        ketama::Ring::nginx(vec![Point::default(); ketama::slots(5)], servers).unwrap()
    });
    assert_same_plans(&old, &new);
}
