//! The cost of looking up a key's owner.

use core::hint::black_box;

use clocks::Jitter;
use hashring::Key;
use hashring::hash::mix64;

use super::POINTS;
use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::looped;

/// What has been found.
struct Found {
    keys: Jitter,
    /// Of the numbers of all owners.
    sum: u64,
    nodes: u64,
}

impl Found {
    /// Whether the owners are spread over all nodes, as far as their sum can tell.
    fn is_spread(&self, keys: u64) -> bool {
        let even = keys * (self.nodes - 1) / 2;
        self.sum.abs_diff(even) <= even / 4
    }
}

/// A contender that looks up one new key after the other, all of them hashed already.
pub(super) fn find<P: 'static>(
    load: Load,
    build: impl FnOnce(u32) -> P,
    owner: impl Fn(&P, Key) -> u32 + 'static,
) -> Box<dyn Contender> {
    let nodes = u32::try_from(load.members).expect("few nodes");
    let placement = build(nodes);
    let found = Found {
        keys: Jitter::new(1),
        sum: 0,
        nodes: u64::from(nodes),
    };
    let step = move |found: &mut Found, _| {
        let key = Key::new(found.keys.next_u64());
        found.sum += u64::from(owner(black_box(&placement), key));
    };
    looped(load, found, step, Found::is_spread)
}

/// The points of a ring, in order, and nothing else.
fn sorted(nodes: u32) -> Vec<(u32, u32)> {
    let points = |node| (0..POINTS).map(move |point| (node, point));
    let mut points: Vec<(u32, u32)> = (0..nodes)
        .flat_map(points)
        .map(|(node, point)| {
            let hash = mix64(u64::from(node) << 32 | u64::from(point));
            (Key::new(hash).position(), node)
        })
        .collect();
    points.sort_unstable();
    points
}

/// The least that a key costs here, and the least that a ring costs that is searched.
pub(super) const FLOORS: &[Registered] = &[
    Registered::alone("sorted array, binary search", Side::Floor, |load| {
        find(load, sorted, |points, key| {
            let next = points.partition_point(|(position, _)| *position < key.position());
            points.get(next).unwrap_or(&points[0]).1
        })
    }),
    Registered::alone("multiplied by the number of nodes", Side::Floor, |load| {
        find(load, u64::from, |nodes, key| {
            ((u64::from(key.position()) * nodes) >> 32) as u32
        })
    }),
];
