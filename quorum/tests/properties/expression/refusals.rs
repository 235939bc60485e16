//! Invalid expressions and their errors.

use quorum::MemberSet;
use quorum::expression::{Builder, ExpressionError};

use crate::model::member;

const THREE: MemberSet = MemberSet::first(3);

fn new() -> Builder<4> {
    Builder::new()
}

fn refused(builder: Builder<4>) -> ExpressionError {
    builder.build().expect_err("a wrong expression")
}

#[test]
fn gate_without_inputs_is_refused() {
    assert_eq!(refused(new()), ExpressionError::Empty);
    assert_eq!(
        refused(new().majority(MemberSet::EMPTY)),
        ExpressionError::Empty
    );
    assert_eq!(refused(new().all(MemberSet::EMPTY)), ExpressionError::Empty);
    assert_eq!(refused(new().weighted(1, &[])), ExpressionError::Empty);
    assert_eq!(
        refused(new().majority(THREE).all_of(0)),
        ExpressionError::Empty
    );
}

#[test]
fn needing_nothing_or_too_much_is_refused() {
    assert_eq!(
        refused(new().choose(0, THREE)),
        ExpressionError::NothingNeeded
    );
    let too_much = |needed, total| ExpressionError::TooMuchNeeded { needed, total };
    assert_eq!(refused(new().choose(4, THREE)), too_much(4, 3));
    assert_eq!(refused(new().any(THREE).choose_of(2, 1)), too_much(2, 1));
    assert_eq!(
        refused(new().any(THREE).choose_with(5, THREE, 1)),
        too_much(5, 4)
    );
    assert_eq!(
        refused(new().weighted(7, &[(member(0), 4), (member(1), 2)])),
        too_much(7, 6)
    );
    assert!(
        new()
            .weighted(6, &[(member(0), 4), (member(1), 2)])
            .build()
            .is_ok()
    );
}

#[test]
fn wrong_weights_are_refused() {
    let (a, b) = (member(0), member(1));
    assert_eq!(
        refused(new().weighted(1, &[(a, 1), (b, 0)])),
        ExpressionError::ZeroWeight(b)
    );
    for weights in [[(a, u32::MAX), (b, 1)], [(a, 1 << 31), (b, 1 << 31)]] {
        assert_eq!(
            refused(new().weighted(1, &weights)),
            ExpressionError::WeightOverflow
        );
    }
    let largest = new()
        .weighted(u32::MAX, &[(a, u32::MAX - 1), (b, 1)])
        .build()
        .unwrap();
    assert!(largest.is_quorum(MemberSet::first(2)));
    assert!(!largest.is_quorum(MemberSet::first(1)));
    assert!(largest.dual().is_quorum(MemberSet::single(b)));
}

#[test]
fn member_that_is_listed_twice_is_refused() {
    let (a, b) = (member(0), member(1));
    for second in [1, 2] {
        let weights = [(a, 1), (b, 1), (a, second)];
        assert_eq!(
            refused(new().weighted(1, &weights)),
            ExpressionError::DuplicateMember(a)
        );
    }
}

#[test]
fn groups_that_are_missing_or_left_are_refused() {
    assert_eq!(
        refused(new().any(THREE).all_of(2)),
        ExpressionError::MissingGroups
    );
    assert_eq!(
        refused(new().any(THREE).any(THREE)),
        ExpressionError::GroupsLeft(2)
    );
}

#[test]
fn too_large_expression_names_the_size_that_fits() {
    let five = |mut builder: Builder<4>| {
        for _ in 0..4 {
            builder = builder.any(THREE);
        }
        builder.all_of(4)
    };
    assert_eq!(refused(five(new())), ExpressionError::TooLarge { steps: 5 });
    assert_eq!(
        Builder::<0>::new().any(THREE).build(),
        Err(ExpressionError::TooLarge { steps: 1 })
    );
    assert!(
        new()
            .any(THREE)
            .any(THREE)
            .any(THREE)
            .all_of(3)
            .build()
            .is_ok()
    );
}

#[test]
fn too_many_waiting_groups_are_refused() {
    let mut builder = Builder::<70>::new();
    for _ in 0..Builder::<70>::GROUPS_MAX {
        builder = builder.majority(THREE);
    }
    let all = builder.all_of(Builder::<70>::GROUPS_MAX).build().unwrap();
    assert!(all.is_quorum(MemberSet::first(2)));
    assert!(!all.is_quorum(MemberSet::first(1)));
    assert_eq!(
        builder.majority(THREE).any_of(2).build(),
        Err(ExpressionError::TooDeep)
    );
}

#[test]
fn first_mistake_is_the_one_reported() {
    let builder = new().choose(0, THREE).choose(9, THREE).all_of(7);
    assert_eq!(refused(builder), ExpressionError::NothingNeeded);
}

#[test]
fn groups_count_towards_the_overflow_of_weights() {
    let heavy = quorum::WideSet::first(1);
    let gate = |weight| new().any(THREE).weigh_wide(weight, &heavy).any_of(1);
    assert!(gate(u32::MAX - 1).build().is_ok());
    assert_eq!(refused(gate(u32::MAX)), ExpressionError::WeightOverflow);
}
