//! The quorums suite: the cost of quorum checks.

mod counting;
pub(crate) mod heavy;

use crate::looped::load;
use crate::suite::{Cell, Group, Shape};

const MAJORITY: Group = Group {
    name: "quorum-majority",
    title: "Are these a majority of five?",
    operation: "question",
    shape: Shape::Single,
    contenders: &[counting::MAJORITIES],
};

const OUTCOME: Group = Group {
    name: "quorum-outcome",
    title: "The outcome of a vote among five",
    operation: "question",
    shape: Shape::Single,
    contenders: &[counting::OUTCOMES],
};

const JOINT: Group = Group {
    name: "quorum-joint",
    title: "Are these a majority of five and of five others?",
    operation: "question",
    shape: Shape::Single,
    contenders: &[counting::JOINTS],
};

const NESTED: Group = Group {
    name: "quorum-nested",
    title: "Are these two of three in two of three groups?",
    operation: "question",
    shape: Shape::Single,
    contenders: &[counting::NESTED],
};

const SAMPLE: Group = Group {
    name: "quorum-sample",
    title: "A quorum drawn from the best strategy for a majority of nine",
    operation: "quorum",
    shape: Shape::Single,
    contenders: &[counting::SAMPLES],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 5] = [&MAJORITY, &OUTCOME, &JOINT, &NESTED, &SAMPLE];

/// What is measured, in this order.
pub(crate) fn plan(_: bool) -> Vec<Cell> {
    GROUPS.map(|group| (group, load(1))).to_vec()
}
