//! The rings suite: the cost of a key lookup, load balance, and key movement.

mod change;
mod lookup;
mod ours;
mod peers;
mod shares;

use crate::looped::load;
use crate::suite::{Cell, Group, Shape};

/// Points of a node on rings, which is what nginx has and most peers recommend.
const POINTS: u32 = 160;

const LOOKUP: Group = Group {
    name: "ring-lookup",
    title: "The owner of a hashed key",
    operation: "key",
    shape: Shape::Members,
    contenders: &[lookup::FLOORS, ours::LOOKUPS, peers::LOOKUPS],
};

const BIDS: Group = Group {
    name: "ring-bids",
    title: "The owner of a hashed key, by the highest bid",
    operation: "key",
    shape: Shape::Members,
    contenders: &[ours::BIDS, peers::BIDS],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 2] = [&LOOKUP, &BIDS];

/// What is measured, in this order.
pub(crate) fn plan(_: bool) -> Vec<Cell> {
    let lookups = [10, 100, 1000].map(|nodes| (&LOOKUP, load(nodes)));
    let bids = [4, 16, 64].map(|nodes| (&BIDS, load(nodes)));
    [lookups, bids].concat()
}

/// What is not a loop: changes of a large ring, then shares and movement.
pub(crate) fn print() {
    change::print();
    shares::print();
}
