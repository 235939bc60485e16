//! The members suite: the cost and the false-positive rate of failure detection.

pub(crate) mod alarms;
mod cycle;
mod foca;
mod phi;

use crate::looped::load;
use crate::suite::{Cell, Group, Shape};

const CYCLE: Group = Group {
    name: "member-cycle",
    title: "A probe and its acknowledgement, with both timers",
    operation: "cycle",
    shape: Shape::Members,
    contenders: &[cycle::CYCLES],
};

const HEARTBEAT: Group = Group {
    name: "member-heartbeat",
    title: "A heartbeat received",
    operation: "heartbeat",
    shape: Shape::Single,
    contenders: &[phi::HEARTBEATS],
};

const PHI: Group = Group {
    name: "member-phi",
    title: "The suspicion level computed",
    operation: "answer",
    shape: Shape::Single,
    contenders: &[phi::ANSWERS],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 3] = [&CYCLE, &HEARTBEAT, &PHI];

/// What is measured, in this order.
pub(crate) fn plan(quick: bool) -> Vec<Cell> {
    let sizes = if quick { &[32][..] } else { &[3, 32, 256] };
    let mut plan: Vec<Cell> = sizes.iter().map(|size| (&CYCLE, load(*size))).collect();
    plan.extend([(&HEARTBEAT, load(1)), (&PHI, load(1))]);
    plan
}
