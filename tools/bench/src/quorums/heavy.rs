//! One-time analysis of a quorum system: checks and optimal strategies. These take milliseconds in
//! the other libraries.

use core::hint::black_box;
use std::collections::BTreeSet;

use quoracle::{Distribution, Objective, QuorumSystem, StrategyLimits};
use quorum::analysis::{Balance, Quorums};
use quorum::intersection::always_meet;
use quorum::systems::{Level, hierarchical, tree};
use quorum::{Majority, MemberSet, System};

use super::counting::leaves;
use crate::once::{head, row};

const HALF_PPB: u32 = 500_000_000;

/// Prints the table.
pub(crate) fn print() {
    head("Once, when a system is chosen");
    let majority = |members| Majority::new(MemberSet::first(members));

    let fifteen = majority(15);
    row("majorities of 15 always meet: quorum", || {
        always_meet(black_box(&fifteen), &fifteen).is_ok()
    });
    let groups = hierarchical::<6>(
        MemberSet::first(15),
        &[Level::majority(5), Level::majority(3)],
    );
    let groups = groups.expect("fifteen members");
    row("those of 5 groups of 3: quorum", || {
        always_meet(black_box(&groups), &groups).is_ok()
    });
    let paths = tree::<15>(MemberSet::first(15)).expect("a full tree");
    row("those of a tree of 15: quorum", || {
        always_meet(black_box(&paths), &paths).is_ok()
    });
    let peer: BTreeSet<u64> = (0..15).collect();
    row("majorities of 15 always meet: quorum-set 0.6", || {
        quorum_set::verify_intersection(black_box(&peer), &peer)
    });

    for members in [9, 13] {
        row(
            &format!("best strategy, majority of {members}: quorum"),
            || is_balanced(&majority(members), members.div_ceil(2), members),
        );
        row(
            &format!("best strategy, majority of {members}: quoracle 2.1"),
            || peer_is_balanced(members as u64),
        );
    }
    row("best strategy, 5 groups of 3: quorum", || {
        is_balanced(&groups, 6, 15)
    });
    row("best strategy, majority of 15: quorum", || {
        is_balanced(&majority(15), 8, 15)
    });
    println!();
}

/// Whether the best load is `busy` of `members`, as it is where all members are alike.
fn is_balanced(system: &impl System, busy: usize, members: usize) -> bool {
    let mut memory = [0; Quorums::words(15)];
    let quorums = Quorums::of(black_box(system), &mut memory).expect("few members");
    let balance = Balance::of(&quorums, &quorums, HALF_PPB).expect("few members");
    let exact = 1_000_000_000 * busy as u64 / members as u64;
    u64::from(balance.load_lower_ppb()) <= exact + 1 && exact <= u64::from(balance.load_upper_ppb())
}

fn peer_is_balanced(members: u64) -> bool {
    let rule = quoracle::majority(leaves(0..members)).expect("members");
    let system = QuorumSystem::new(rule.clone(), rule).expect("majorities meet");
    let half = Distribution::fixed(0.5).expect("a fraction");
    let limits = StrategyLimits::default();
    let strategy = system.strategy(Objective::Load, Some(&half), None, &limits, 0);
    let load = strategy.and_then(|strategy| strategy.load(Some(&half), None));
    let exact = members.div_ceil(2) as f64 / members as f64;
    load.is_ok_and(|load| (load - exact).abs() < 1e-6)
}
