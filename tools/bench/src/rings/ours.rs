//! Our own placements, each with the memory that its documentation recommends.

use core::num::{NonZeroU16, NonZeroU32};

use hashring::anchor::{Anchor, Place};
use hashring::jump::{Jump, JumpBack};
use hashring::maglev::{self, Maglev};
use hashring::partitions::Partitions;
use hashring::rendezvous::{Rendezvous, WeightedRendezvous};
use hashring::ring::{Point, Ring, slots};
use hashring::{Placement, Weighted};

use super::POINTS;
use super::lookup::find;
use crate::contender::{Registered, Side};

/// Partitions of a table, as many as Redis Cluster has.
const PARTITIONS: usize = 16_384;

pub(super) type Points = Ring<u32, Vec<Point<u32>>>;

/// With room for one node more.
pub(super) fn ring(nodes: u32, points: u32) -> Points {
    let memory = vec![Point::new(0, 0); slots((nodes as usize + 1) * points as usize)];
    let points = u16::try_from(points).ok().and_then(NonZeroU16::new);
    Ring::new(memory, points.expect("some points"), 0..nodes).expect("room")
}

/// A Maglev table of size `entries`, or by default of the size recommended for the node count.
pub(super) fn maglev(nodes: &[u16], entries: Option<usize>) -> Maglev<u16, Vec<u16>> {
    let entries = entries.unwrap_or_else(|| maglev::entries(nodes.len()));
    let mut scratch = vec![0; maglev::scratch(nodes.len(), entries)];
    Maglev::new(vec![0; entries], nodes, &mut scratch).expect("room")
}

pub(super) fn anchor(nodes: u32) -> Anchor<u32, Vec<Place<u32>>> {
    let nodes = Vec::from_iter(0..nodes);
    Anchor::new(vec![Place::unused(0); 2 * nodes.len()], &nodes).expect("room")
}

/// With at most a tenth more than its share for anybody.
pub(super) fn partitions(nodes: u32) -> Partitions<u32, Vec<u32>> {
    let list = Vec::from_iter(0..nodes);
    let source = Rendezvous::new(list.clone()).expect("nodes");
    let mut scratch = vec![0; list.len()];
    Partitions::bounded(vec![0; PARTITIONS], &source, &list, 10, &mut scratch).expect("room")
}

pub(super) fn count(nodes: u32) -> NonZeroU32 {
    NonZeroU32::new(nodes).expect("nodes")
}

/// The numbers from 0 on, in few bytes.
pub(super) fn small(nodes: u32) -> Vec<u16> {
    (0..u16::try_from(nodes).expect("few nodes")).collect()
}

/// Who finds owners in a ring or a table, or by counting.
pub(super) const LOOKUPS: &[Registered] = &[
    Registered::alone("hashring, Ring", Side::Ours, |load| {
        find(load, |nodes| ring(nodes, POINTS), Points::owner)
    }),
    Registered::alone("hashring, Maglev", Side::Ours, |load| {
        let build = |nodes| maglev(&small(nodes), None);
        find(load, build, |table, key| u32::from(table.owner(key)))
    }),
    Registered::alone("hashring, Partitions", Side::Ours, |load| {
        find(load, partitions, Partitions::owner)
    }),
    Registered::alone("hashring, Anchor, capacity 2n", Side::Ours, |load| {
        find(load, anchor, Anchor::owner)
    }),
    Registered::alone("hashring, JumpBack", Side::Ours, |load| {
        find(load, |nodes| JumpBack::new(count(nodes)), JumpBack::owner)
    }),
    Registered::alone("hashring, Jump", Side::Ours, |load| {
        find(load, |nodes| Jump::new(count(nodes)), Jump::owner)
    }),
];

/// Who lets every node bid.
pub(super) const BIDS: &[Registered] = &[
    Registered::alone("hashring, Rendezvous", Side::Ours, |load| {
        let build = |nodes| Rendezvous::new(Vec::from_iter(0..nodes)).expect("nodes");
        find(load, build, Rendezvous::owner)
    }),
    Registered::alone("hashring, WeightedRendezvous", Side::Ours, |load| {
        let build = |nodes| {
            let nodes = (0..nodes).map(Weighted::from);
            WeightedRendezvous::new(Vec::from_iter(nodes)).expect("nodes")
        };
        find(load, build, WeightedRendezvous::owner)
    }),
];
