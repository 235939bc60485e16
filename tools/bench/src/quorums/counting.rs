//! Queries on member sets: plain bit masks, our quorum systems, and other libraries' sets of ids.

use core::hint::black_box;
use std::collections::BTreeSet;

use clocks::Jitter;
use quoracle::hashbrown::HashSet;
use quoracle::{Distribution, Expr, Objective, QuorumSystem, StrategyLimits};
use quorum::analysis::{Balance, Quorums};
use quorum::expression::{Builder, Expression};
use quorum::{Joint, Majority, MemberSet, Outcome};
use quorum_set::{Node, QuorumSet, QuorumTree};

use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::looped;

/// Questions that a contender is asked again and again.
const QUESTIONS: usize = 64;

/// Who knows what a majority is.
pub(super) const MAJORITIES: &[Registered] = &[
    Registered::alone("bare mask", Side::Floor, |load| {
        ask(load, set, majority_of_5, |bits| {
            (bits.bits() & 0b11111).count_ones() >= 3
        })
    }),
    Registered::alone("quorum, Majority", Side::Ours, |load| {
        let system = Majority::new(MemberSet::first(5));
        ask(load, set, majority_of_5, move |set| system.is_quorum(*set))
    }),
    Registered::alone("quorum, Expression", Side::Ours, |load| {
        let system: Expression<1> = built(Builder::new().majority(MemberSet::first(5)));
        ask(load, set, majority_of_5, move |set| system.is_quorum(*set))
    }),
    Registered::alone("quorum-set 0.6", Side::Peer, |load| {
        let system: BTreeSet<u64> = (0..5).collect();
        ask(load, list, majority_of_5, move |ids| {
            system.is_quorum(ids.iter())
        })
    }),
    Registered::alone("quoracle 2.1", Side::Peer, |load| {
        let system = quoracle::majority(leaves(0..5)).expect("five members");
        ask(load, hashed, majority_of_5, move |ids| {
            system.is_quorum(ids)
        })
    }),
];

/// Who can tell a vote that is lost from one that is open.
pub(super) const OUTCOMES: &[Registered] = &[
    Registered::alone("quorum, Majority", Side::Ours, |load| {
        let system = Majority::new(MemberSet::first(5));
        votes(load, move |granted, refused| {
            system.outcome(granted, refused)
        })
    }),
    Registered::alone("quorum, Expression", Side::Ours, |load| {
        let system: Expression<1> = built(Builder::new().majority(MemberSet::first(5)));
        votes(load, move |granted, refused| {
            system.outcome(granted, refused)
        })
    }),
];

/// Who knows what a transition is.
pub(super) const JOINTS: &[Registered] = &[
    Registered::alone("bare masks", Side::Floor, |load| {
        ask(load, set, joint, |set| {
            (set.bits() & 0b11111).count_ones() >= 3
                && (set.bits() & 0b11111_00000).count_ones() >= 3
        })
    }),
    Registered::alone("quorum, Joint", Side::Ours, |load| {
        let (old, new) = sides();
        let system = Joint::new(new, Some(old));
        ask(load, set, joint, move |set| system.is_quorum(*set))
    }),
    Registered::alone("quorum, Expression", Side::Ours, |load| {
        let (old, new) = sides();
        let system: Expression<3> = built(Builder::new().majority(old).majority(new).all_of(2));
        ask(load, set, joint, move |set| system.is_quorum(*set))
    }),
    Registered::alone("quorum-set 0.6", Side::Peer, |load| {
        let rule = |ids: core::ops::Range<u64>| ids.collect::<BTreeSet<_>>();
        let system = quorum_set::Joint::new([rule(0..5), rule(5..10)]);
        ask(load, list, joint, move |ids| system.is_quorum(ids.iter()))
    }),
];

/// Who can nest.
pub(super) const NESTED: &[Registered] = &[
    Registered::alone("bare masks", Side::Floor, |load| {
        ask(load, set, nested, |set| {
            let group = |at: u32| (set.bits() >> at & 0b111).count_ones() >= 2;
            u32::from(group(0)) + u32::from(group(3)) + u32::from(group(6)) >= 2
        })
    }),
    Registered::alone("quorum, Expression", Side::Ours, |load| {
        let group = |at: u32| MemberSet::from_bits(0b111 << at);
        let builder = Builder::new().majority(group(0)).majority(group(3));
        let system: Expression<4> = built(builder.majority(group(6)).choose_of(2, 3));
        ask(load, set, nested, move |set| system.is_quorum(*set))
    }),
    Registered::alone("quorum-set 0.6", Side::Peer, |load| {
        let group = |at: u64| QuorumTree::new(2, (at..at + 3).map(Node::Id));
        let groups = [0, 3, 6].map(|at| Node::Subtree(group(at).expect("a group")));
        let system = QuorumTree::new(2, groups).expect("three groups");
        ask(load, list, nested, move |ids| system.is_quorum(ids.iter()))
    }),
    Registered::alone("quoracle 2.1", Side::Peer, |load| {
        let groups = [0..3, 3..6, 6..9].map(|ids| quoracle::majority(leaves(ids)));
        let groups = groups.map(|group| group.expect("a group")).to_vec();
        let system = quoracle::majority(groups).expect("three groups");
        ask(load, hashed, nested, move |ids| system.is_quorum(ids))
    }),
];

/// Who draws quorums.
pub(super) const SAMPLES: &[Registered] = &[
    Registered::alone("quorum, Sampler", Side::Ours, |load| {
        let nine = Majority::new(MemberSet::first(9));
        let mut memory = [0; Quorums::words(9)];
        let quorums = Quorums::of(&nine, &mut memory).expect("few members");
        let balance = Balance::of(&quorums, &quorums, 500_000_000).expect("few members");
        let sampler = balance.strategy().reads.sampler();
        let mut random = Jitter::new(1);
        draw(load, move || sampler.sample(random.next_u64()).len())
    }),
    Registered::alone("quoracle 2.1", Side::Peer, |load| {
        let rule = quoracle::majority(leaves(0..9)).expect("nine members");
        let system = QuorumSystem::new(rule.clone(), rule).expect("majorities meet");
        let half = Distribution::fixed(0.5).expect("a fraction");
        let limits = StrategyLimits::default();
        let strategy = system.strategy(Objective::Load, Some(&half), None, &limits, 0);
        let strategy = strategy.expect("a strategy");
        draw(load, move || strategy.get_read_quorum().len())
    }),
];

/// Adds up the sizes of what is drawn: five each.
fn draw(load: Load, mut size: impl FnMut() -> usize + 'static) -> Box<dyn Contender> {
    looped(
        load,
        0,
        move |sum: &mut usize, _| *sum += size(),
        |sum, operations| *sum as u64 == 5 * operations,
    )
}

fn built<const STEPS: usize>(builder: Builder<STEPS>) -> Expression<STEPS> {
    builder.build().expect("a sound expression")
}

fn sides() -> (MemberSet, MemberSet) {
    let old = MemberSet::first(5);
    (old, MemberSet::first(10) - old)
}

pub(super) fn leaves(ids: core::ops::Range<u64>) -> Vec<Expr<u64>> {
    ids.map(|id| Expr::Node(quoracle::Node::new(id))).collect()
}

/// The members that agree in a question, in no order that could be guessed.
fn agreeing(question: usize) -> MemberSet {
    let mixed = (question as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    MemberSet::from_bits(mixed >> 54)
}

fn set(agreeing: MemberSet) -> MemberSet {
    agreeing
}

fn list(agreeing: MemberSet) -> Vec<u64> {
    agreeing
        .iter()
        .map(|member| member.index() as u64)
        .collect()
}

fn hashed(agreeing: MemberSet) -> HashSet<u64> {
    list(agreeing).into_iter().collect()
}

fn count(agreeing: MemberSet, of: core::ops::Range<usize>) -> usize {
    let members = agreeing.iter().map(quorum::Member::index);
    members.filter(|member| of.contains(member)).count()
}

fn majority_of_5(agreeing: MemberSet) -> bool {
    count(agreeing, 0..5) >= 3
}

fn joint(agreeing: MemberSet) -> bool {
    count(agreeing, 0..5) >= 3 && count(agreeing, 5..10) >= 3
}

fn nested(agreeing: MemberSet) -> bool {
    let groups = [0..3, 3..6, 6..9].map(|group| count(agreeing, group) >= 2);
    groups.into_iter().filter(|agrees| *agrees).count() >= 2
}

/// Asks about the sets in turn and counts the yeses, which must be those of `expected`.
fn ask<S: 'static>(
    load: Load,
    form: fn(MemberSet) -> S,
    expected: fn(MemberSet) -> bool,
    is_quorum: impl Fn(&S) -> bool + 'static,
) -> Box<dyn Contender> {
    let questions: [S; QUESTIONS] = core::array::from_fn(|question| form(agreeing(question)));
    let right = (0..QUESTIONS).filter(|question| expected(agreeing(*question)));
    looped(
        load,
        (questions, 0, right.count() as u64),
        move |(questions, yeses, _), operation| {
            let question = black_box(&questions[operation as usize % QUESTIONS]);
            *yeses += u64::from(is_quorum(question));
        },
        |(_, yeses, right), operations| *yeses == operations / QUESTIONS as u64 * right,
    )
}

/// Counts votes in which half of those who did not grant have refused.
fn votes(
    load: Load,
    outcome: impl Fn(MemberSet, MemberSet) -> Outcome + 'static,
) -> Box<dyn Contender> {
    let questions: [_; QUESTIONS] = core::array::from_fn(|question| {
        let granted = agreeing(question);
        (granted, agreeing(question + QUESTIONS) - granted)
    });
    looped(
        load,
        (questions, [0_u64; 3]),
        move |(questions, outcomes), operation| {
            let (granted, refused) = *black_box(&questions[operation as usize % QUESTIONS]);
            outcomes[outcome(granted, refused) as usize] += 1;
        },
        |(_, outcomes), operations| {
            outcomes.iter().sum::<u64>() == operations && !outcomes.contains(&0)
        },
    )
}
