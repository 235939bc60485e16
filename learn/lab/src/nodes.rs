//! What the experiments that build their own nodes have in common.

use clocks::Duration;
use paxos_core::{Config, Epoch};
use quorum::systems::ReadWrite;
use quorum::{Majority, Member, MemberSet};

pub(crate) fn member(index: usize) -> Member {
    Member::new(index).expect("few members")
}

/// The settings of one of `nodes` Paxos nodes, which use majorities in both phases.
pub(crate) fn paxos_config(
    me: usize,
    nodes: usize,
    patience: Duration,
) -> Config<Majority, Majority> {
    let majority = Majority::new(MemberSet::first(nodes));
    Config {
        me: member(me),
        epoch: Epoch::FIRST,
        rule: ReadWrite::new(majority, majority).expect("majorities meet"),
        learners: MemberSet::EMPTY,
        patience,
    }
}
