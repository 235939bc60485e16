//! Arbitrary states and deltas: anything that decodes must still merge correctly.

use std::fmt::Debug;

use proof_kit::{read, write};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use replication_core::crdt::*;
use serde::{Serialize, de::DeserializeOwned};

type Set = AddWins<u8, 3, 2>;
type Lane = (u64, Vec<(u64, u8)>);

fn lane() -> impl Strategy<Value = Lane> {
    (btree_map(1..5_u64, 0..2_u8, 0..=2), 0..3_u64).prop_map(|(entries, more)| {
        let last = entries.keys().last().copied().unwrap_or(0);
        (last + more, entries.into_iter().collect())
    })
}

fn total() -> impl Strategy<Value = u64> + Clone {
    prop::sample::select(&[0, 1, 2, u64::MAX][..])
}

fn joined<C: Crdt + Clone>(one: &C, other: &C) -> C {
    let mut joined = one.clone();
    joined.join(other);
    joined
}

fn check_join_properties<C>(states: &[impl Serialize; 3]) -> C
where
    C: Crdt + Clone + PartialEq + Debug + Serialize + DeserializeOwned,
{
    let [a, b, c]: [C; 3] = states.each_ref().map(|it| read(&write(it)).unwrap());
    let both = joined(&a, &b);
    assert_eq!(joined(&a, &a), a, "idempotent");
    assert_eq!(both, joined(&b, &a), "commutative");
    assert_eq!(
        joined(&both, &c),
        joined(&a, &joined(&b, &c)),
        "associative"
    );
    assert_eq!(read(&write(&both)).as_ref(), Some(&both), "bounded");
    both
}

proptest! {
    #[test]
    fn any_sets_join(states in [(); 3].map(|()| vec(lane(), 0..=3))) {
        check_join_properties::<Set>(&states);
    }

    #[test]
    fn any_counters_join(states in [(); 3].map(|()| (vec(total(), 0..=3), vec(total(), 0..=3)))) {
        let value = check_join_properties::<Counter<3>>(&states).value();
        prop_assert!(value.unsigned_abs() <= 3 * u128::from(u64::MAX));
    }

    #[test]
    fn any_escrows_join(states in [(); 3].map(|()| vec((total(), total(), vec(total(), 0..=3)), 0..=3))) {
        let stock = check_join_properties::<Escrow<3>>(&states);
        prop_assert!(stock.rights(super::A) <= u64::MAX / 2);
    }

    #[test]
    fn any_last_writers_join(states in [(); 3].map(|()| prop::option::of((total(), 0..2_u8, 0..2_u8)))) {
        check_join_properties::<LastWriter<u8, u8>>(&states);
    }

    #[test]
    fn any_delta_is_taken_whole_or_leaves_the_state_as_it_was(
        state in vec(lane(), 0..=3),
        steps in vec((0..4_u64, lane(), vec(0..5_u64, 0..=2)), 0..=3),
    ) {
        let before: Set = read(&write(&state)).unwrap();
        let mut set = before.clone();
        if set.apply(&read(&write(&steps)).unwrap()).is_err() {
            prop_assert_eq!(&set, &before);
            return Ok(());
        }
        let lanes: Vec<Lane> = read(&write(&set)).unwrap();
        for (place, (_, (_, entries), _)) in steps.iter().enumerate() {
            let is_new = |entry: &&(u64, u8)| Some(entry.0) > before.context().get(place);
            prop_assert!(entries.iter().filter(is_new).all(|it| lanes[place].1.contains(it)));
        }
        prop_assert_eq!(read(&write(&set)), Some(set));
    }
}

#[test]
fn delta_that_leaves_out_a_removal_and_overflows_is_refused() {
    let full: Set = read(&write(&vec![(2_u64, vec![(1_u64, 7_u8), (2, 8)])])).unwrap();
    let apply = |removed: Vec<u64>| {
        let (news, mut set): (Lane, _) = ((3, vec![(3, 9)]), full.clone());
        let result = set.apply(&read(&write(&vec![(2_u64, news, removed)])).unwrap());
        (result, set.iter().copied().collect())
    };
    assert_eq!(apply(vec![]), (Err(Gap), vec![7, 8]));
    assert_eq!(apply(vec![1]), (Ok(true), vec![8, 9]));
}

#[test]
fn entries_out_of_order_or_beyond_what_was_seen_are_refused() {
    let decode = |numbers: &[u64]| {
        let lane: Lane = (3, numbers.iter().map(|it| (*it, 0)).collect());
        read::<Set>(&write(&vec![lane]))
    };
    assert!(decode(&[1, 3]).is_some());
    for numbers in [&[0][..], &[4], &[2, 1], &[2, 2], &[1, 2, 3]] {
        assert_eq!(decode(numbers), None, "{numbers:?}");
    }
}
