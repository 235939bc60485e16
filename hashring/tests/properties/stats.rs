//! Statistics of any placement over many keys.

use std::collections::BTreeMap;

use hashring::{Key, Placement};

/// The keys of the numbers `0..count`.
pub(crate) fn keys(count: u64) -> impl Iterator<Item = Key> {
    (0..count).map(Key::number)
}

/// The number of the first `count` keys that each node owns, including nodes with none.
pub(crate) fn loads<P: Placement>(placement: &P, count: u64) -> BTreeMap<P::Node, u64> {
    let mut loads: BTreeMap<_, _> = placement.nodes().map(|node| (node, 0)).collect();
    for key in keys(count) {
        *loads
            .get_mut(&placement.owner(key))
            .expect("an owner is a node") += 1;
    }
    loads
}

/// The load of the busiest node over that of the average one.
pub(crate) fn peak<P: Placement>(placement: &P, count: u64) -> f64 {
    let loads = loads(placement, count);
    let most = loads.values().max().expect("there is a node");
    *most as f64 * loads.len() as f64 / count as f64
}

/// The keys among the first `count` that have another owner in `new`, as (from, to).
pub(crate) fn moved<P: Placement, Q: Placement<Node = P::Node>>(
    old: &P,
    new: &Q,
    count: u64,
) -> Vec<(P::Node, P::Node)> {
    keys(count)
        .map(|key| (old.owner(key), new.owner(key)))
        .filter(|(from, to)| from != to)
        .collect()
}
