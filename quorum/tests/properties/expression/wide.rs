//! More than 64 members, counted one by one.

use std::assert_matches;
use std::collections::BTreeSet;

use proptest::prelude::*;
use quorum::expression::{Builder, Expression, ExpressionError};
use quorum::{MemberSet, Outcome, WideSet};

fn set(indexes: &BTreeSet<usize>) -> WideSet<3> {
    let mut set = WideSet::EMPTY;
    for index in indexes {
        assert!(set.insert(*index));
    }
    set
}

fn indexes() -> impl Strategy<Value = BTreeSet<usize>> {
    prop::collection::btree_set(0..192usize, 0..192)
}

proptest! {
    #[test]
    fn wide_set_is_a_set_of_numbers(a in indexes(), b in indexes(), count in 0..200usize) {
        let (wide_a, wide_b) = (set(&a), set(&b));
        prop_assert!(wide_a.iter().eq(a.iter().copied()));
        prop_assert_eq!(wide_a.len(), a.len());
        prop_assert_eq!(wide_a.is_empty(), a.is_empty());
        prop_assert!((0..300).all(|index| wide_a.contains(index) == a.contains(&index)));
        prop_assert_eq!(wide_a.union(wide_b), set(&(&a | &b)));
        prop_assert_eq!(wide_a.difference(wide_b), set(&(&a - &b)));
        prop_assert_eq!(WideSet::first(count), set(&(0..count.min(192)).collect()));
    }

    /// Half of the weight of `heavy` and `light` members together, or all of three others.
    #[test]
    fn wide_expression_counts_weights_across_words(
        heavy in indexes(),
        light in indexes(),
        granted in indexes(),
        refused in indexes(),
        values in prop::collection::vec(0..20u64, 192),
    ) {
        let light = &light - &heavy;
        let total = 3 * heavy.len() + light.len();
        prop_assume!(total > 0);
        let needed = total.div_ceil(2);
        let three = BTreeSet::from([5, 64, 191]);
        let expression: Expression<10, 3> = Builder::wide()
            .weigh_wide(3, &set(&heavy))
            .choose_wide(needed as u32, &set(&light))
            .choose_wide(3, &set(&three))
            .any_of(2)
            .build()
            .unwrap();
        let is_quorum = |agreeing: &BTreeSet<usize>| {
            3 * (agreeing & &heavy).len() + (agreeing & &light).len() >= needed || three.is_subset(agreeing)
        };

        let all_members = &(&heavy | &light) | &three;
        prop_assert_eq!(expression.members_wide(), &set(&all_members));
        prop_assert_eq!(expression.is_quorum_wide(&set(&granted)), is_quorum(&granted));
        prop_assert_eq!(expression.dual().is_quorum_wide(&set(&granted)), !is_quorum(&(&all_members - &granted)));
        let outcome = match (is_quorum(&(&granted - &refused)), is_quorum(&(&all_members - &refused))) {
            (true, _) => Outcome::Won,
            (false, true) => Outcome::Pending,
            (false, false) => Outcome::Lost,
        };
        prop_assert_eq!(expression.outcome_wide(&set(&granted), &set(&refused)), outcome);
        let reached = |least| (0..192).filter(|index| values[*index] >= least).collect();
        let committed = (0..20).filter(|least| is_quorum(&reached(*least))).max();
        prop_assert_eq!(Some(expression.committed_wide(|index| values[index])), committed);
    }
}

#[test]
fn member_beyond_the_set_does_not_exist() {
    let mut set = WideSet::<2>::EMPTY;
    assert!(!set.insert(128) && !set.insert(usize::MAX));
    assert!(set.is_empty());
    assert!(!WideSet::<2>::first(500).contains(128));
}

#[test]
fn member_that_is_weighed_twice_is_refused() {
    let set = WideSet::<2>::first(70);
    let twice: Builder<9, 2> = Builder::wide().weigh_wide(2, &set).choose_wide(1, &set);
    assert_matches!(twice.build(), Err(ExpressionError::DuplicateMember(_)));
}

#[test]
fn weights_do_not_leak_into_a_finished_expression() {
    let set = WideSet::<2>::first(70);
    let five: Expression<2, 2> = Builder::wide().choose_wide(5, &set).build().unwrap();
    let other = WideSet::from_words([MemberSet::EMPTY, MemberSet::from_bits(1 << 63)]);
    let leaking: Builder<9, 2> = Builder::wide().weigh_wide(9, &other).group(&five);
    assert_eq!(leaking.build(), Err(ExpressionError::Empty));
}

#[test]
fn text_names_wide_members() {
    let members = WideSet::from_words([MemberSet::first(2), MemberSet::first(1)]);
    let expression: Expression<2, 2> = Builder::wide().choose_wide(2, &members).build().unwrap();
    assert_eq!(expression.to_string(), "2 of {64, 0, 1}");
}

#[test]
fn members_beyond_256_words_are_refused() {
    let refusal = |index| {
        let mut set = WideSet::<258>::EMPTY;
        set.insert(index);
        assert_eq!(set.words()[index / 64].bits(), 1 << (index % 64));
        Builder::<2, 258>::wide().choose_wide(1, &set).build().err()
    };
    assert_eq!(refusal(256 * 64 - 1), None);
    assert_eq!(refusal(256 * 64), Some(ExpressionError::TooWide));
}
