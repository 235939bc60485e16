//! Checks `quorums_among` against 64 separate quorum checks.

use proptest::prelude::*;
use quorum::expression::{Builder, Expression};
use quorum::systems::{Both, Threshold};
use quorum::{Joint, Majority, MemberSet, System};

use crate::expression::rule::rules;
use crate::intersection::listed;
use crate::majority::members;
use crate::model::{self, by_member, indexes, member};

/// The answers for each way that the first six of `varying` can agree.
fn one_by_one(system: &impl System, agreeing: MemberSet, varying: MemberSet) -> u64 {
    let agrees = |place: u64| {
        let varying = indexes(varying).into_iter().enumerate();
        let set = varying.fold(agreeing, |set, (order, index)| {
            let single = MemberSet::single(member(index));
            if order < 6 && place >> order & 1 == 1 {
                set | single
            } else {
                set - single
            }
        });
        system.is_quorum(set)
    };
    (0..64).map(|place| u64::from(agrees(place)) << place).sum()
}

/// Up to eight of 64 members, or of those that small systems have.
fn varying() -> impl Strategy<Value = MemberSet> {
    prop_oneof![Just(16usize), Just(64)]
        .prop_flat_map(|count| prop::collection::vec(0..count, 0..=8))
        .prop_map(|some| some.into_iter().map(member).collect())
}

proptest! {
    #[test]
    fn quorums_among_matches_is_quorum_for_expressions(
        rule in prop_oneof![rules(7), rules(16), rules(64)],
        questions in prop::collection::vec((any::<u64>(), varying()), 16),
    ) {
        let expression = rule.build();
        for (agreeing, varying) in questions {
            let agreeing = MemberSet::from_bits(agreeing);
            let expected = one_by_one(&expression, agreeing, varying);
            prop_assert_eq!(expression.quorums_among(agreeing, varying), expected);
        }
    }

    /// Small and large weights, which take different code paths.
    #[test]
    fn quorums_among_matches_is_quorum_for_weighted_expressions(
        weights in prop_oneof![Just(3u32), Just(64u32), Just(1u32 << 28)]
            .prop_flat_map(|weight_max| prop::collection::vec(1..=weight_max, 8)),
        needed: prop::sample::Index,
        questions in prop::collection::vec((any::<u64>(), any::<u8>()), 16),
    ) {
        let votes: Vec<_> = (0..8).map(member).zip(weights.iter().copied()).collect();
        let total: u32 = weights.iter().sum();
        let needed = needed.index(total as usize) as u32 + 1;
        let expression: Expression<9> = Builder::new().weighted(needed, &votes).build().unwrap();
        for (agreeing, varying) in questions {
            let agreeing = MemberSet::from_bits(agreeing);
            let varying = MemberSet::from_bits(varying.into());
            let expected = one_by_one(&expression, agreeing, varying);
            prop_assert_eq!(expression.quorums_among(agreeing, varying), expected);
        }
    }

    #[test]
    fn quorums_among_matches_is_quorum_for_every_system(
        (a, b) in (members(), members()),
        size in 1..=64usize,
        listed in listed(16),
        agreeing: u64,
        varying in varying(),
    ) {
        let agreeing = MemberSet::from_bits(agreeing);
        macro_rules! check {
            ($system:expr) => {
                prop_assert_eq!(
                    $system.quorums_among(agreeing, varying),
                    one_by_one(&$system, agreeing, varying)
                )
            };
        }
        check!(Majority::new(a));
        check!(Joint::simple(a));
        check!(Joint::new(a, Some(b)));
        check!(Both { first: Majority::new(a), second: listed.clone() });
        check!(listed);
        if let Ok(threshold) = Threshold::new(a, size) {
            check!(threshold);
        }
    }
    /// A log is committed as far as a vote on each of its entries would be won.
    #[test]
    fn every_system_commits_what_a_quorum_has_reached(
        (a, b) in (members(), members()),
        size in 1..=64usize,
        listed in listed(16),
        values in prop::collection::vec(prop_oneof![0..4u64, Just(u64::MAX)], 64),
    ) {
        let voted = |is_quorum: &dyn Fn(MemberSet) -> bool| {
            let reached = |least: u64| (0..64).filter(|index| values[*index] >= least).map(member).collect();
            let won = |least: &u64| is_quorum(reached(*least));
            [1, 2, 3, u64::MAX].into_iter().filter(won).max().unwrap_or(0)
        };
        macro_rules! check {
            ($system:expr) => {
                prop_assert_eq!(
                    System::committed(&$system, by_member(&values)),
                    voted(&|set| $system.is_quorum(set))
                )
            };
        }
        check!(Majority::new(a));
        check!(Joint::new(a, Some(b)));
        check!(Both { first: Majority::new(a), second: listed.clone() });
        check!(listed);
        if let Ok(threshold) = Threshold::new(a, size) {
            check!(threshold);
        }
    }
}

/// Checks each method of the trait against the model of a majority of each of `configurations`.
fn assert_majorities(system: &impl System, configurations: &[MemberSet], threshold: Option<usize>) {
    let members: MemberSet = configurations.iter().copied().flatten().collect();
    assert_eq!(system.members(), members);
    assert_eq!(system.threshold(), threshold);
    for granted in model::all_sets(4) {
        let is_quorum = model::is_quorum_of_all(configurations, granted);
        assert_eq!(system.is_quorum(granted), is_quorum);
        for refused in model::all_sets(4) {
            let outcome = model::outcome(configurations, granted, refused);
            assert_eq!(system.outcome(granted, refused), outcome);
        }
    }
    for values in model::all_values(4, 3) {
        let committed = model::committed(configurations, &values);
        assert_eq!(system.committed(by_member(&values)), committed);
    }
}

#[test]
fn every_way_to_write_majorities_answers_alike_through_the_trait() {
    let [old, new] = [0b0111, 0b1110].map(MemberSet::from_bits);
    let builder = Builder::<9>::default().majority(old);
    assert_majorities(&Majority::new(old), &[old], Some(2));
    assert_majorities(&Joint::simple(old), &[old], Some(2));
    assert_majorities(&Threshold::new(old, 2).unwrap(), &[old], Some(2));
    assert_majorities(&builder.build().unwrap(), &[old], Some(2));

    let [first, second] = [old, new].map(Majority::new);
    let expression = builder.majority(new).all_of(2).build().unwrap();
    assert_majorities(&Joint::new(new, Some(old)), &[old, new], None);
    assert_majorities(&Both { first, second }, &[old, new], None);
    assert_majorities(&expression, &[old, new], None);
}
