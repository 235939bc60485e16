//! Checks expressions against a recursive evaluator, exhaustively for up to 7 members and by
//! sampling for up to 64.

mod refusals;
pub(crate) mod rule;
#[cfg(feature = "serde")]
mod serde;
mod wide;

use proptest::prelude::*;
use quorum::expression::{Builder, Expression};
use quorum::{Joint, Majority, MemberSet, Outcome};

use self::rule::{Rule, rules};
use crate::model::{all_sets, all_values, by_member, member};

#[test]
fn majority_answers_as_majority_does() {
    for members in all_sets(5).skip(1) {
        let majority = Majority::new(members);
        let expression: Expression<1> = Builder::new().majority(members).build().unwrap();
        for granted in all_sets(5) {
            for refused in all_sets(5) {
                assert_eq!(
                    expression.outcome(granted, refused),
                    majority.outcome(granted, refused)
                );
            }
        }
        for values in all_values(5, 4) {
            assert_eq!(
                expression.committed(by_member(&values)),
                majority.committed(by_member(&values))
            );
        }
    }
}

#[test]
fn and_of_majorities_answers_as_joint_does() {
    for incoming in all_sets(4).skip(1) {
        for outgoing in all_sets(4).skip(1) {
            let joint = Joint::new(incoming, Some(outgoing));
            let both = Builder::new()
                .majority(incoming)
                .majority(outgoing)
                .all_of(2);
            let both: Expression<3> = both.build().unwrap();
            assert_eq!(both.members(), joint.members());
            for granted in all_sets(4) {
                for refused in all_sets(4) {
                    assert_eq!(
                        both.outcome(granted, refused),
                        joint.outcome(granted, refused)
                    );
                }
            }
            for values in all_values(4, 3) {
                assert_eq!(
                    both.committed(by_member(&values)),
                    joint.committed(by_member(&values))
                );
            }
        }
    }
}

#[test]
fn step_takes_16_bytes() {
    assert_eq!(size_of::<Expression<1>>(), 16 + 8);
    assert_eq!(size_of::<Expression<9, 2>>(), 9 * 16 + 2 * 8);
}

#[test]
fn order_of_weights_does_not_matter() {
    let mut weights = [
        (member(0), 3),
        (member(1), 1),
        (member(2), 1),
        (member(3), 2),
    ];
    let expression: Expression<3> = Builder::new().weighted(4, &weights).build().unwrap();
    weights.reverse();
    assert_eq!(Builder::new().weighted(4, &weights).build(), Ok(expression));
}

/// Answers for all sets of the first `count` members, by bits.
fn table(rule: &Rule, count: usize) -> Vec<bool> {
    all_sets(count).map(|set| rule.is_quorum(set)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn every_set_and_vote_of_seven_members_agrees_with_the_rule(rule in rules(7)) {
        let (expression, table) = (rule.build(), table(&rule, 7));
        let is_quorum = |set: MemberSet| table[set.bits() as usize];
        let (dual, all) = (expression.dual(), MemberSet::first(7));
        prop_assert_eq!(expression.members(), rule.members());
        prop_assert_eq!(dual.dual(), expression);
        for granted in all_sets(7) {
            prop_assert_eq!(expression.is_quorum(granted), is_quorum(granted));
            prop_assert_eq!(dual.is_quorum(granted), !is_quorum(all - granted));
            for member in all - granted {
                let more = granted | MemberSet::single(member);
                prop_assert!(expression.is_quorum(more) || !is_quorum(granted), "not monotone");
            }
            for refused in all_sets(7) {
                // Rules are monotone, so only the members that have granted and those that still
                // can matter.
                let expected = match (is_quorum(granted - refused), is_quorum(all - refused)) {
                    (true, _) => Outcome::Won,
                    (false, true) => Outcome::Pending,
                    (false, false) => Outcome::Lost,
                };
                prop_assert_eq!(expression.outcome(granted, refused), expected);
            }
        }
    }

    #[test]
    fn up_to_64_members_agree_with_the_rule(
        (count, rule) in prop_oneof![8..=16usize, Just(64)].prop_flat_map(|count| (Just(count), rules(count))),
        sets in prop::collection::vec(any::<u64>(), 32),
        values in prop::collection::vec(0..20u64, 64),
        non_members: u64,
    ) {
        let expression = rule.build();
        let all = MemberSet::first(count);
        for set in sets.into_iter().map(MemberSet::from_bits) {
            let agrees = expression.is_quorum(set);
            prop_assert_eq!(agrees, rule.is_quorum(set));
            prop_assert_eq!(expression.dual().is_quorum(all - set), !agrees);
            let non_members = MemberSet::from_bits(non_members) - rule.members();
            prop_assert_eq!(expression.is_quorum(set | non_members), agrees);
        }
        prop_assert_eq!(expression.committed(by_member(&values)), rule.value(&values));
    }

    /// "And" is the smaller value, "or" the larger, "choose `k`" the `k`-th largest; and that is
    /// the largest value that a quorum has reached.
    #[test]
    fn committed_is_the_rule_over_values(rule in rules(7), values in prop::collection::vec(0..9u64, 7)) {
        let committed = rule.build().committed(by_member(&values));
        prop_assert_eq!(committed, rule.value(&values));
        let reached = |least| (0..7).filter(|index| values[*index] >= least).map(member).collect();
        let largest = (0..9).filter(|least| rule.is_quorum(reached(*least))).max();
        prop_assert_eq!(Some(committed), largest);
    }
}

#[test]
fn expressions_display_in_infix_notation() {
    let three = |site: u32| MemberSet::from_bits(0b111 << (3 * site));
    let text = |builder: Builder<16>| builder.build().unwrap().to_string();
    let new = Builder::new;
    assert_eq!(text(new().majority(three(0))), "2 of {0, 1, 2}");
    assert_eq!(
        text(
            new()
                .majority(three(0))
                .all(MemberSet::from_bits(0b11000))
                .all_of(2)
        ),
        "2 of {0, 1, 2} and 2 of {3, 4}"
    );
    let weights = [(member(1), 1), (member(0), 3), (member(2), 2)];
    assert_eq!(text(new().weighted(4, &weights)), "4 of {0*3, 2*2, 1}");
    let sites = new()
        .majority(three(0))
        .majority(three(1))
        .majority(three(2));
    assert_eq!(
        text(sites.choose_of(2, 3)),
        "2 of (2 of {0, 1, 2}, 2 of {3, 4, 5}, 2 of {6, 7, 8})"
    );
    assert_eq!(
        text(sites.any_of(2).all_of(2)),
        "2 of {0, 1, 2} and (2 of {3, 4, 5} or 2 of {6, 7, 8})"
    );
    assert_eq!(
        text(
            sites
                .choose_with(2, MemberSet::from_bits(1 << 9), 2)
                .any_of(2)
        ),
        "2 of {0, 1, 2} or 2 of (2 of {3, 4, 5}, 2 of {6, 7, 8}, 9)"
    );
    assert_eq!(
        text(sites.any_of(2).any_of(2).any(three(0)).all_of(2)),
        "(2 of {0, 1, 2} or (2 of {3, 4, 5} or 2 of {6, 7, 8})) and 1 of {0, 1, 2}"
    );
    assert_eq!(
        text(
            new()
                .any(three(0))
                .any(three(1))
                .all_of(2)
                .any(three(2))
                .any_of(2)
        ),
        "(1 of {0, 1, 2} and 1 of {3, 4, 5}) or 1 of {6, 7, 8}"
    );
}

#[test]
fn debug_text_shows_members_beside_groups() {
    let [one, two] = [0b01, 0b10].map(MemberSet::from_bits);
    let builder = Builder::<16>::new().any(one).choose_with(1, two, 1);
    assert_eq!(
        format!("{:?}", builder.build().unwrap()),
        "1 of (1 of {0}, 1)"
    );
}
