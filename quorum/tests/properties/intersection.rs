//! Checks the intersection search against all pairs of explicitly listed quorums.

use proptest::prelude::*;
use quorum::expression::{Builder, Expression};
use quorum::intersection::{IntersectionError, always_meet, always_share};
use quorum::systems::Threshold;
use quorum::{Joint, Majority, MemberSet, System};

use crate::majority::members;
use crate::model::{all_sets, member};

/// A system given by its quorums, as the papers define one.
#[derive(Clone, Debug)]
pub(crate) struct Listed(pub(crate) Vec<MemberSet>);

impl Listed {
    /// All sets among the first `count` members that `system` takes for a quorum.
    pub(crate) fn of(system: &impl System, count: usize) -> Self {
        Self(
            all_sets(count)
                .filter(|set| system.is_quorum(*set))
                .collect(),
        )
    }

    /// The fewest members that a quorum of this system shares with one of `other`; `None` if one
    /// system has none.
    pub(crate) fn fewest_shared(&self, other: &Self) -> Option<usize> {
        let pairs = self
            .0
            .iter()
            .flat_map(|a| other.0.iter().map(move |b| *a & *b));
        pairs.map(MemberSet::len).min()
    }
}

impl System for Listed {
    fn members(&self) -> MemberSet {
        self.0
            .iter()
            .fold(MemberSet::EMPTY, |all, quorum| all | *quorum)
    }

    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.0.iter().any(|quorum| quorum.is_subset(agreeing))
    }
}

/// Hides a system's threshold, to force the general search.
struct Silent<S>(S);

impl<S: System> System for Silent<S> {
    fn members(&self) -> MemberSet {
        self.0.members()
    }

    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.0.is_quorum(agreeing)
    }
}

/// Checks the answer, and that a counterexample is two minimal quorums that share too few members.
fn check(a: &impl System, b: &impl System, shared_min: usize, fewest: Option<usize>) {
    let Some(fewest) = fewest else {
        assert_eq!(
            always_share(a, b, shared_min),
            Err(IntersectionError::NoQuorum)
        );
        return;
    };
    match always_share(a, b, shared_min) {
        Ok(()) => assert!(fewest >= shared_min, "{fewest} shared, not {shared_min}"),
        Err(IntersectionError::Apart { first, second }) => {
            assert!(
                fewest < shared_min,
                "{first:?} and {second:?} of {fewest:?}, {shared_min}"
            );
            assert!((first & second).len() < shared_min, "{first:?} {second:?}");
            assert_minimal(a, first);
            assert_minimal(b, second);
        }
        Err(error) => panic!("{error}"),
    }
}

fn assert_minimal(system: &impl System, quorum: MemberSet) {
    assert!(system.is_quorum(quorum), "{quorum:?}");
    for member in quorum {
        assert!(
            !system.is_quorum(quorum - MemberSet::single(member)),
            "{quorum:?}"
        );
    }
}

#[test]
fn majorities_meet_exactly_if_all_their_quorums_do() {
    for a in all_sets(5).map(Majority::new) {
        for b in all_sets(5).map(Majority::new) {
            let fewest = Listed::of(&a, 5).fewest_shared(&Listed::of(&b, 5));
            for shared_min in 0..=6 {
                check(&a, &b, shared_min, fewest);
                check(&Silent(a), &b, shared_min, fewest);
            }
        }
    }
}

#[test]
fn majorities_of_any_size_are_answered() {
    for count in 1..=64 {
        let majority = Majority::new(MemberSet::first(count));
        assert_eq!(always_meet(&majority, &majority), Ok(()));
        let shared = 2 * majority.size() - count;
        assert_eq!(always_share(&majority, &majority, shared), Ok(()));
        assert!(always_share(&majority, &majority, shared + 1).is_err());
    }
}

/// The checker finds the counterexample that makes joint consensus necessary.
#[test]
fn counterexample_shows_two_configurations_deciding_alone() {
    let old = Majority::new(MemberSet::first(3));
    let new = Majority::new(MemberSet::first(5));
    let apart = IntersectionError::Apart {
        first: MemberSet::from_bits(0b00011),
        second: MemberSet::from_bits(0b11100),
    };
    assert_eq!(always_meet(&old, &new), Err(apart));
    assert!(
        apart
            .to_string()
            .starts_with("quorum {0, 1} of the first system and quorum {2, 3, 4}")
    );
    let change = Joint::new(new.members(), Some(old.members()));
    assert_eq!(always_meet(&change, &old), Ok(()));
    assert_eq!(always_meet(&new, &change), Ok(()));
}

#[test]
fn joint_configurations_that_are_not_in_transition_are_answered_for_any_size() {
    let (old, new) = (MemberSet::first(63), MemberSet::first(64));
    assert_eq!(
        always_meet(&Joint::simple(old), &Joint::simple(new)),
        Ok(())
    );
    assert_eq!(Joint::new(new, Some(old)).threshold(), None);
}

/// A flat expression reports its threshold, and one that only resembles it does not.
#[test]
fn flat_expressions_of_any_size_are_answered() {
    let flat = |size| {
        Builder::<2>::new()
            .choose(size, MemberSet::first(64))
            .build()
            .expect("64 members")
    };
    assert_eq!(flat(33).threshold(), Some(33));
    assert_eq!(always_meet(&flat(33), &flat(32)), Ok(()));
    assert!(always_meet(&flat(32), &flat(32)).is_err());
    let votes = [(member(0), 2), (member(1), 1)];
    let weighted = Builder::<2>::new()
        .weighted(2, &votes)
        .build()
        .expect("two members");
    assert_eq!(weighted.threshold(), None);
    let nested = Builder::<2>::new()
        .any(MemberSet::first(3))
        .all_of(1)
        .build()
        .expect("three members");
    assert_eq!(nested.threshold(), None);
}

/// The documented size for a `const` check. A wrong result would be a compile error.
#[test]
fn dozen_members_are_checked_at_compile_time() {
    const TWELVE: Expression<2> = match Builder::new().majority(MemberSet::first(12)).build() {
        Ok(expression) => expression,
        Err(_) => panic!("no expression"),
    };
    const { assert!(TWELVE.always_shares(&TWELVE, 2).is_ok()) }
    const { assert!(TWELVE.always_shares(&TWELVE, 3).is_err()) }
}

#[slow]
#[test]
fn what_takes_too_long_is_refused_not_guessed() {
    let large = Silent(Majority::new(MemberSet::first(64)));
    assert_eq!(
        always_meet(&large, &large),
        Err(IntersectionError::TooLarge)
    );
}

#[test]
fn twenty_one_common_members_are_always_answered() {
    let large = Silent(Majority::new(MemberSet::first(21)));
    assert_eq!(always_meet(&large, &large), Ok(()));
}

#[test]
fn thirteen_common_members_are_always_answered_whatever_must_be_shared() {
    let nine = Silent(Threshold::new(MemberSet::first(13), 9).expect("9 of 13"));
    for shared_min in 0..=13 {
        check(&nine, &nine, shared_min, Some(5));
    }
}

/// Any quorums among the first `count` members.
pub(crate) fn listed(count: usize) -> impl Strategy<Value = Listed> {
    let quorum = prop::collection::vec(0..count, 1..=count)
        .prop_map(|some| some.into_iter().map(member).collect());
    prop::collection::vec(quorum, 0..12).prop_map(Listed)
}

proptest! {
    #[test]
    fn any_systems_of_7_members_share_what_their_quorums_do(a in listed(7), b in listed(7), shared_min in 0..6usize) {
        check(&a, &b, shared_min, a.fewest_shared(&b));
    }

    #[test]
    fn any_systems_of_16_members_meet_exactly_if_their_quorums_do(a in listed(16), b in listed(16)) {
        check(&a, &b, 1, a.fewest_shared(&b));
        check(&a, &a, 1, a.fewest_shared(&a));
    }

    #[test]
    fn closed_form_agrees_with_the_search(a in members(), b in members(), shared_min in 0..4usize) {
        let (a, b) = (Majority::new(a), Majority::new(b));
        let searched = always_share(&Silent(a), &b, shared_min);
        if searched != Err(IntersectionError::TooLarge) {
            prop_assert_eq!(searched.is_ok(), always_share(&a, &b, shared_min).is_ok());
        }
    }
}

#[test]
fn expressions_share_what_their_sizes_force() {
    let of_five = |size| {
        Builder::<2>::new()
            .choose(size, MemberSet::first(5))
            .build()
            .unwrap()
    };
    assert_eq!(of_five(3).always_shares(&of_five(4), 2), Ok(()));
    let refused = of_five(3).always_shares(&of_five(4), 3);
    let Err(IntersectionError::Apart { first, second }) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(
        [first, second, first & second].map(MemberSet::len),
        [3, 4, 2]
    );
}
