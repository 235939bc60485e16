use std::collections::BTreeSet;

use clocks::version::{Full, InsertError, Knowledge, RetireError};
use clocks::{Canonical, Causality, DecodeError};
use proptest::prelude::*;

use super::dot;
use crate::canonical::{check_decoding, round_trip};
use crate::history::check_semilattice;

type Known = Knowledge<u8, 2>;

/// The first counter of `id` that is not in the set.
fn first_missing(changes: &BTreeSet<(u8, u64)>, id: u8) -> u64 {
    let mut numbers = 1..;
    let missing = numbers.find(|number| !changes.contains(&(id, *number)));
    missing.expect("sets end")
}

/// Inserts the updates in order of arrival, into both the implementation and the model.
fn arrive(arrivals: &[(u8, u64)]) -> (Known, BTreeSet<(u8, u64)>) {
    let (mut known, mut changes) = (Known::new(), BTreeSet::new());
    for &(id, counter) in arrivals {
        let before = known.clone();
        let inserted = known.insert(dot(id, counter));
        if counter < first_missing(&changes, id) + 64 {
            assert_eq!(inserted, Ok(changes.insert((id, counter))));
        } else {
            assert_eq!(inserted, Err(InsertError::TooFarAhead));
            assert_eq!(known, before);
        }
    }
    (known, changes)
}

/// Checks that every query agrees with the model.
fn agrees(known: &Known, changes: &BTreeSet<(u8, u64)>) {
    let mut missing = BTreeSet::new();
    for id in 0..2 {
        assert_eq!(known.get(id) + 1, first_missing(changes, id));
        let of_same = changes.iter().filter(|change| change.0 == id);
        let last = of_same.map(|change| change.1).max().unwrap_or(0);
        for counter in 1..=last + 70 {
            let is_known = changes.contains(&(id, counter));
            assert_eq!(known.includes(dot(id, counter)), is_known);
            if counter < last && !is_known {
                missing.insert((id, counter));
            }
        }
    }
    let gaps: Vec<_> = known.gaps().collect();
    let listed = gaps
        .iter()
        .flat_map(|(id, gap)| gap.clone().map(|counter| (*id, counter)));
    assert!(listed.eq(missing), "{gaps:?}");
}

/// Updates that arrive nearly in order, with some lost and some far too early.
fn arrivals() -> impl Strategy<Value = Vec<(u8, u64)>> {
    let near = prop::collection::vec((0..2_u8, -8..72_i64, any::<bool>()), 0..150);
    near.prop_map(|steps| {
        let mut next = [1_i64; 2];
        let arrive = |(id, ahead, in_order): (u8, i64, bool)| {
            let next = &mut next[usize::from(id)];
            let counter = if in_order {
                *next
            } else {
                (*next + ahead).max(1)
            };
            *next += i64::from(in_order || ahead < 8);
            (id, u64::try_from(counter).unwrap())
        };
        steps.into_iter().map(arrive).collect()
    })
}

proptest! {
    #[test]
    fn knowledge_is_a_set_of_changes(arrivals in arrivals()) {
        let (known, changes) = arrive(&arrivals);
        agrees(&known, &changes);
        round_trip(&known);
    }

    #[test]
    fn merge_is_the_union_and_causality_inclusion(a in arrivals(), b in arrivals(), shared in arrivals()) {
        let [(a, a_changes), (b, b_changes)] =
            [a, b].map(|more| arrive(&[shared.clone(), more].concat()));
        let (mut ab, mut ba) = (a.clone(), b.clone());
        prop_assert_eq!(ab.merge(&b), Ok(()));
        prop_assert_eq!(ba.merge(&a), Ok(()));
        prop_assert_eq!(&ab, &ba);
        agrees(&ab, &a_changes.union(&b_changes).copied().collect());
        for (known, changes) in [(&a, &a_changes), (&b, &b_changes), (&ab, &ab_changes(&a_changes, &b_changes))] {
            let relation = Causality::from_news(
                !changes.is_subset(&a_changes),
                !a_changes.is_subset(changes),
            );
            prop_assert_eq!(known.causality(&a), relation);
        }
    }

    #[test]
    fn merge_is_a_join(arrivals in [arrivals(), arrivals(), arrivals()]) {
        let known = arrivals.map(|arrivals| arrive(&arrivals).0);
        check_semilattice(known.each_ref(), |a, b| {
            let mut merged = a.clone();
            merged.merge(b).expect("two replicas fit");
            merged
        })?;
    }

    #[test]
    fn any_bytes_are_knowledge_or_refused(bytes in prop::collection::vec(0..3_u8, 0..60)) {
        check_decoding::<Known>(&bytes);
    }
}

fn ab_changes(a: &BTreeSet<(u8, u64)>, b: &BTreeSet<(u8, u64)>) -> BTreeSet<(u8, u64)> {
    a.union(b).copied().collect()
}

/// The window is full, and then the first update closes the only gap.
#[test]
fn last_gap_moves_the_base_over_the_whole_window() {
    let mut known = Known::new();
    for counter in 2..=64 {
        assert_eq!(known.insert(dot(0, counter)), Ok(true));
    }
    assert!(known.gaps().eq([(0, 1..=1)]));
    assert_eq!(known.insert(dot(0, 65)), Err(InsertError::TooFarAhead));
    assert_eq!(known.insert(dot(0, 1)), Ok(true));
    assert_eq!(known.get(0), 64);
    assert_eq!(known.gaps().next(), None);
}

#[test]
fn errors_of_knowledge_change_nothing() {
    let (mut known, _) = arrive(&[(0, 1), (0, 3), (1, 1)]);
    let before = known.clone();
    let mut other = Known::new();
    other.insert(dot(2, 1)).unwrap();
    assert_eq!(known.merge(&other), Err(Full));
    assert_eq!(known.insert(dot(2, 1)), Err(InsertError::NoPlace));
    assert_eq!(known.retire(dot(0, 3)), Err(RetireError::Missing));
    assert_eq!(known.retire(dot(0, 1)), Err(RetireError::NotLast));
    assert_eq!(known.retire(dot(2, 1)), Err(RetireError::Missing));
    assert_eq!(known, before);

    known.insert(dot(0, 2)).unwrap();
    assert_eq!(known.retire(dot(0, 3)), Ok(()));
    assert_eq!(known.insert(dot(2, 1)), Ok(true));
}

/// Counters near `u64::MAX`, which only forged input would have.
#[test]
fn counters_near_the_maximum_do_not_overflow() {
    let entry = |base: u64, ahead: u64| {
        let bytes = [&[0, 1, 0], &base.to_be_bytes()[..], &ahead.to_be_bytes()];
        Known::from_bytes(&bytes.concat())
    };
    let mut known = entry(u64::MAX - 2, 0b10).unwrap();
    assert!(known.gaps().eq([(0, u64::MAX - 1..=u64::MAX - 1)]));
    assert_eq!(known.insert(dot(0, u64::MAX - 1)), Ok(true));
    assert_eq!(known.get(0), u64::MAX);
    assert_eq!(known.insert(dot(0, u64::MAX)), Ok(false));
    for (base, ahead) in [(u64::MAX - 2, 0b100), (u64::MAX, 0b10), (0, 0), (1, 0b11)] {
        assert_eq!(entry(base, ahead), Err(DecodeError::NotCanonical));
    }
}

#[test]
fn knowledge_has_golden_bytes() {
    let (known, _) = arrive(&[(1, 1), (1, 2), (1, 4), (1, 6)]);
    let expected = [
        [0, 1, 1].as_slice(),
        &[0, 0, 0, 0, 0, 0, 0, 2],
        &[0, 0, 0, 0, 0, 0, 0, 0b1010],
    ];
    assert_eq!(round_trip(&known), expected.concat());
    // 4 entries of 24 bytes, and a length.
    assert_eq!(size_of::<Knowledge<u64, 4>>(), 4 * 24 + 8);
}

#[test]
fn replicas_are_decoded_only_in_ascending_order() {
    let read = |ids: [u8; 2]| {
        let entries = ids.map(|id| [&[id][..], &1_u64.to_be_bytes(), &[0; 8]].concat());
        Known::from_bytes(&[vec![0, 2], entries.concat()].concat())
    };
    assert_eq!(read([0, 1]), Ok(arrive(&[(0, 1), (1, 1)]).0));
    assert_eq!(read([1, 1]), Err(DecodeError::NotCanonical));
    assert_eq!(read([1, 0]), Err(DecodeError::NotCanonical));
    assert_eq!(Known::from_bytes(&[0, 0]), Ok(Known::default()));
}
