//! The rings suite: the cost of a key lookup, load balance, and key movement.

mod change;
mod lookup;
mod nginx;
mod ours;
mod peers;
mod shares;

use crate::contender::Load;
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

const NGINX: Group = Group {
    name: "ring-nginx",
    title: "The server of a key on the ring of nginx",
    operation: "key",
    shape: Shape::Keys,
    contenders: &[nginx::LOOKUPS],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 3] = [&LOOKUP, &BIDS, &NGINX];

/// What is measured, in this order.
pub(crate) fn plan(_: bool) -> Vec<Cell> {
    let lookups = [10, 100, 1000].map(|nodes| (&LOOKUP, load(nodes)));
    let bids = [4, 16, 64].map(|nodes| (&BIDS, load(nodes)));
    let nginx = [8, 40, 200].map(|payload_bytes| {
        let load = Load {
            payload_bytes,
            ..load(10)
        };
        (&NGINX, load)
    });
    [lookups, bids, nginx].concat()
}

/// What is not a loop: changes of a large ring, then shares and movement.
pub(crate) fn print() {
    change::print();
    shares::print();
}
