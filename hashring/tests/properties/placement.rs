//! What the trait `Placement` promises, for each of its implementations.

use std::collections::BTreeSet;
use std::num::{NonZeroU16, NonZeroU32};

use hashring::anchor::Place;
use hashring::jump::Jump;
use hashring::ketama::{self, Server};
use hashring::plan::Chosen;
use hashring::ring::Point;
use hashring::*;

use crate::stats::keys;

/// Checks that all methods agree on a placement of these nodes, which are at least two.
pub(crate) fn assert_consistent<P: Placement>(placement: P, expected: &[P::Node]) {
    let all: BTreeSet<_> = expected.iter().copied().collect();
    assert_eq!(placement.nodes().count(), all.len());
    assert_eq!(BTreeSet::from_iter(placement.nodes()), all);
    assert_eq!(BTreeSet::from_iter(placement.nodes_with_repeats()), all);
    for key in keys(8) {
        let owner = placement.owner(key);
        assert_eq!(placement.offers(key).next(), Some(owner));
        assert_eq!(BTreeSet::from_iter(placement.offers(key)), all);
        let second = placement.offers(key).find(|node| *node != owner).unwrap();
        assert_eq!(
            placement.find_offer(key, |node| node != owner),
            Some(second)
        );
        assert_eq!(placement.find_offer(key, |_| false), None);
        assert_eq!(placement.holders::<2>(key).nodes(), [owner, second]);
    }
}

const NODES: [u32; 3] = [0, 1, 2];

#[test]
fn numbered_placements_are_consistent() {
    let count = NonZeroU32::new(3).unwrap();
    let (jump, back) = (Jump::new(count), JumpBack::new(count));
    assert_eq!([jump.count(), back.count()], [count; 2]);
    assert_consistent(jump, &NODES);
    assert_consistent(back, &NODES);
}

#[test]
fn lists_are_consistent_and_give_their_memory_back() {
    let equal = Rendezvous::new(NODES).unwrap();
    assert_consistent(&equal, &NODES);
    assert_eq!(equal.into_nodes(), NODES);

    let weights = NODES.map(|node| Weighted::new(node, node + 1));
    let weighted = WeightedRendezvous::new(weights).unwrap();
    assert_consistent(&weighted, &NODES);
    assert_eq!(weighted.into_nodes(), weights);
}

#[test]
fn tables_are_consistent() {
    let anchor = Anchor::new([Place::unused(0); 5], &NODES).unwrap();
    assert_consistent(&anchor, &NODES);
    assert_eq!(anchor.capacity(), 5);

    let maglev = Maglev::stored([2, 0, 0, 1]).unwrap();
    assert_consistent(&maglev, &NODES);
    assert_eq!(maglev.into_table(), [2, 0, 0, 1]);
}

#[test]
fn placed_partitions_keep_their_owners_when_they_become_editable() {
    let placed = Partitions::placed([0; 32], &Rendezvous::new(NODES).unwrap()).unwrap();
    assert_consistent(&placed, &NODES);
    let stored = Partitions::stored(<[u32; 32]>::try_from(placed.owners()).unwrap()).unwrap();
    let mut editable = placed.by_hand();
    assert_eq!(editable, stored);
    assert_eq!(editable.assign(3, 9), stored.owner_of(3));
    assert_ne!(editable, stored);
}

#[test]
fn rings_are_consistent() {
    let memory = vec![Point::default(); ketama::slots(3)];
    assert_eq!(memory.len(), 2 * 3 * 160 + 1);
    let points = NonZeroU16::new(9).unwrap();
    let ring = Ring::<u32, _>::new(memory.clone(), points, NODES).unwrap();
    assert_consistent(&ring, &NODES);
    assert_eq!(ring.points_per_share(), points);

    let servers = [(0, b"a"), (1, b"b"), (2, b"c")].map(|(node, name)| Server::new(node, name, 1));
    assert_consistent(
        ketama::Ring::nginx(memory.clone(), &servers).unwrap(),
        &NODES,
    );
    let single = ketama::Ring::nginx(memory, &servers[2..]).unwrap();
    assert_eq!(format!("{single:?}"), "{2}");
}

#[test]
fn chosen_nodes_come_first_and_others_only_beyond_their_number() {
    let inner = JumpBack::new(NonZeroU32::new(3).unwrap());
    let chosen = Chosen::new(inner, |_, _, slots| *slots = [2, 0]);
    assert_consistent(&chosen, &NODES);
    assert_eq!(chosen.holders::<3>(Key::at(0)).nodes(), [2, 0, 1]);
    assert_eq!(
        format!("{chosen:?}"),
        "Chosen { placement: JumpBack(3), .. }"
    );

    let single = Chosen::new(inner, |_, _, slots| *slots = [2, 2]);
    assert_eq!(single.holders::<2>(Key::at(0)).nodes(), [2]);
}
