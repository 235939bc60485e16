//! The clocks suite: what a stamp, a comparison and a merge cost.

mod hybrid;
mod vector;

use crate::looped::load;
use crate::suite::{Cell, Group, Shape};

const TICK: Group = Group {
    name: "hybrid-tick",
    title: "A stamp of a hybrid clock",
    operation: "stamp",
    shape: Shape::Single,
    contenders: &[hybrid::TICKS],
};

const OBSERVE: Group = Group {
    name: "hybrid-observe",
    title: "Another clock's stamp observed, and the next stamp",
    operation: "stamp",
    shape: Shape::Single,
    contenders: &[hybrid::OBSERVATIONS],
};

const COMPARE: Group = Group {
    name: "vector-compare",
    title: "Two vectors compared",
    operation: "comparison",
    shape: Shape::Members,
    contenders: &[vector::COMPARISONS],
};

const MERGE: Group = Group {
    name: "vector-merge",
    title: "A vector merged into another",
    operation: "merge",
    shape: Shape::Members,
    contenders: &[vector::MERGES],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 4] = [&TICK, &OBSERVE, &COMPARE, &MERGE];

/// What is measured, in this order.
pub(crate) fn plan(quick: bool) -> Vec<Cell> {
    let mut plan = vec![(&TICK, load(1)), (&OBSERVE, load(1))];
    for group in [&COMPARE, &MERGE] {
        let sizes = if quick { &[16][..] } else { &[3, 16, 64] };
        plan.extend(sizes.iter().map(|members| (group, load(*members))));
    }
    plan
}
