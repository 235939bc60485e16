//! Reconfiguration from one quorum system to another.

use std::assert_matches;

use proptest::prelude::*;
use quorum::intersection::{IntersectionError, always_meet};
use quorum::systems::{Change, change};
use quorum::{Joint, Majority, MemberSet, System};

use crate::intersection::listed;
use crate::model::all_sets;

/// The intermediate rule is Raft's joint configuration. Adding or removing one voter needs none.
#[test]
fn majorities_change_directly_or_by_a_joint_configuration() {
    for old in all_sets(5).skip(1) {
        for new in all_sets(5).skip(1) {
            match change(Majority::new(old), Majority::new(new)) {
                Ok(Change::Direct) => {
                    assert_eq!(
                        always_meet(&Majority::new(old), &Majority::new(new)),
                        Ok(())
                    );
                }
                Ok(Change::Joint { rule, reason }) => {
                    assert!((old - new).len() + (new - old).len() > 1, "{old:?} {new:?}");
                    assert_matches!(reason, IntersectionError::Apart { .. });
                    let joint = Joint::new(new, Some(old));
                    assert_eq!(rule.members(), joint.members());
                    assert!(all_sets(5).all(|set| rule.is_quorum(set) == joint.is_quorum(set)));
                }
                Err(error) => panic!("{error}"),
            }
        }
    }
}

#[test]
fn change_from_or_to_an_empty_configuration_is_refused() {
    let (some, empty) = (
        Majority::new(MemberSet::first(3)),
        Majority::new(MemberSet::EMPTY),
    );
    assert_eq!(change(some, empty), Err(IntersectionError::NoQuorum));
    assert_eq!(change(empty, some), Err(IntersectionError::NoQuorum));
}

proptest! {
    /// With either result, all rules that can be in use at the same time intersect.
    #[test]
    fn advice_is_safe_for_any_systems(old in listed(9), new in listed(9)) {
        prop_assume!(always_meet(&old, &old).is_ok());
        let shared = |a: &dyn Fn(MemberSet) -> bool, b: &dyn Fn(MemberSet) -> bool| {
            let all = MemberSet::first(9);
            all_sets(9).all(|set| !(a(set) && b(all - set)))
        };
        let by_old = |set| old.is_quorum(set);
        let by_new = |set| new.is_quorum(set);
        match change(old.clone(), new.clone()) {
            Ok(Change::Direct) => prop_assert!(shared(&by_old, &by_new)),
            Ok(Change::Joint { rule, .. }) => {
                prop_assert!(!shared(&by_old, &by_new));
                let by_both = |set| rule.is_quorum(set);
                prop_assert!(shared(&by_old, &by_both) && shared(&by_both, &by_both) && shared(&by_both, &by_new));
            }
            Err(_) => prop_assert!(new.0.is_empty() || !shared(&by_new, &by_new)),
        }
    }
}
