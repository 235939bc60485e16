//! Vectors for processes with identifiers, against ordered maps.

use std::collections::BTreeMap;

use clocks::vector::{Full, ObserveError, Sparse, TickError};
use clocks::{Canonical, Causality, DecodeError};
use proptest::prelude::*;

use super::{check_causality, stamps};
use crate::canonical::{check_decoding, round_trip};
use crate::history::{check_semilattice, histories};

type Map = BTreeMap<u8, u64>;

/// Small ids and counters, so that many are equal. There are more ids than a clock of four can
/// hold.
fn maps() -> impl Strategy<Value = Map> {
    prop::collection::btree_map(0..6_u8, 1..4_u64, 0..=4)
}

fn sparse<const N: usize>(map: &Map) -> Sparse<u8, N> {
    let mut clock = Sparse::new();
    for (process, events) in map {
        for _ in 0..*events {
            clock.tick(*process).expect("the map fits");
        }
    }
    clock
}

fn union(a: &Map, b: &Map) -> Map {
    let mut union = a.clone();
    for (process, events) in b {
        let known = union.entry(*process).or_default();
        *known = (*known).max(*events);
    }
    union
}

proptest! {
    /// The ids are not in process order, and the clocks start empty.
    #[test]
    fn stamps_are_related_as_their_events_are(history in histories(5, 40)) {
        let name = |process: usize| ["eve", "dan", "ann", "bob", "cay"][process];
        let stamps = stamps(
            &history,
            vec![Sparse::<_, 5>::new(); history.processes],
            |clock, process| clock.tick(name(process)).expect("it fits"),
            |clock, process, message| clock.observe(name(process), message).expect("it fits"),
        );
        check_causality(&history, &stamps, Sparse::causality)?;
    }

    #[test]
    fn is_a_map_with_a_capacity(a in maps(), b in maps()) {
        let (left, right) = (sparse::<4>(&a), sparse::<4>(&b));
        let exceeds = |a: &Map, b: &Map| a.iter().any(|(process, events)| events > b.get(process).unwrap_or(&0));
        prop_assert_eq!(left.causality(&right), Causality::from_news(exceeds(&a, &b), exceeds(&b, &a)));
        prop_assert_eq!(left == right, a == b);

        let union = union(&a, &b);
        let mut merged = left.clone();
        if union.len() > 4 {
            prop_assert_eq!(merged.merge(&right), Err(Full));
            prop_assert_eq!(merged, left);
        } else {
            prop_assert_eq!(merged.merge(&right), Ok(()));
            prop_assert!(merged.iter().eq(union.iter().map(|(process, events)| (*process, *events))));
            prop_assert!((0..6).all(|process| merged.get(process) == *union.get(&process).unwrap_or(&0)));
        }
    }

    /// A receive changes nothing if a slot is missing, whether for the receiver or for an id in the
    /// message.
    #[test]
    fn receives_all_or_nothing(a in maps(), b in maps(), receiver in 0..6_u8) {
        let (before, message) = (sparse::<4>(&a), sparse::<4>(&b));
        let mut clock = before.clone();
        let mut expected = union(&a, &b);
        let received = clock.observe(receiver, &message);
        if b.get(&receiver) > a.get(&receiver) {
            prop_assert_eq!(received, Err(ObserveError::Forgotten));
            prop_assert_eq!(clock, before);
            return Ok(());
        }
        *expected.entry(receiver).or_default() += 1;
        if expected.len() > 4 {
            prop_assert_eq!(received, Err(ObserveError::NoPlace));
            prop_assert_eq!(clock, before);
        } else {
            prop_assert_eq!(received, Ok(()));
            prop_assert_eq!(clock, sparse(&expected));
        }
    }

    #[test]
    fn merge_is_a_join(a in maps(), b in maps(), c in maps()) {
        let merged = |a: &Sparse<u8, 6>, b: &Sparse<u8, 6>| {
            let mut merged = a.clone();
            merged.merge(b).expect("all six fit");
            assert!(merged >= *a && merged >= *b);
            merged
        };
        check_semilattice([&sparse(&a), &sparse(&b), &sparse(&c)], merged)?;
    }

    #[test]
    fn encoding_round_trips(map in maps(), random_bytes in prop::collection::vec(0..3_u8, 0..32)) {
        let clock = sparse::<4>(&map);
        prop_assert_eq!(round_trip(&clock).len(), 2 + 9 * map.len());
        check_decoding::<Sparse<u8, 4>>(&random_bytes);
        // Random bytes are rarely a valid encoding, but these often are.
        let likely: Vec<u8> = [0, 2]
            .into_iter()
            .chain(random_bytes.iter().take(2).flat_map(|byte| [*byte, 0, 0, 0, 0, 0, 0, 0, *byte]))
            .collect();
        check_decoding::<Sparse<u8, 4>>(&likely);
    }
}

/// Equal clocks must have equal bytes, so any other encoding is rejected.
#[test]
fn unsorted_duplicate_zero_and_excess_entries_are_rejected() {
    let read = |entries: &[(u8, u8)]| {
        let mut bytes = vec![0, u8::try_from(entries.len()).unwrap()];
        for (process, events) in entries {
            bytes.extend([*process, 0, 0, 0, 0, 0, 0, 0, *events]);
        }
        Sparse::<u8, 2>::from_bytes(&bytes).map(|clock| clock.iter().collect::<Vec<_>>())
    };
    assert_eq!(read(&[(1, 1), (2, 5)]), Ok(vec![(1, 1), (2, 5)]));
    assert_eq!(read(&[(2, 1), (1, 1)]), Err(DecodeError::NotCanonical));
    assert_eq!(read(&[(1, 1), (1, 2)]), Err(DecodeError::NotCanonical));
    assert_eq!(read(&[(1, 0)]), Err(DecodeError::NotCanonical));
    assert_eq!(read(&[(1, 1), (2, 1), (3, 1)]), Err(DecodeError::Capacity));
}

#[test]
fn bytes_are_a_length_and_entries_in_order() {
    let bytes = round_trip(&sparse::<4>(&Map::from([(9, 1), (7, 2)])));
    let entries = [[7, 0, 0, 0, 0, 0, 0, 0, 2], [9, 0, 0, 0, 0, 0, 0, 0, 1]];
    assert_eq!(bytes, [&[0, 2][..], &entries[0], &entries[1]].concat());
}

#[test]
fn refuses_an_unknown_process_when_full() {
    let full = sparse::<2>(&Map::from([(1, 1), (2, 1)]));
    let mut clock = full.clone();
    assert_eq!(clock.tick(3), Err(TickError::NoPlace));
    assert_eq!(clock, full);
    assert_eq!(clock.tick(2), Ok(()));
}

#[test]
fn takes_sixteen_bytes_for_each_process_and_a_length() {
    assert_eq!(size_of::<Sparse<u64, 8>>(), 8 * 16 + 8);
    assert_eq!(size_of::<Sparse<u16, 8>>(), 8 * 16 + 8);
}

#[cfg(feature = "serde")]
#[test]
fn unsorted_list_is_not_deserialised() {
    let read = |entries: &[(u8, u64)]| {
        let mut buffer = [0; 16];
        let bytes = postcard::to_slice(entries, &mut buffer).unwrap();
        postcard::from_bytes::<Sparse<u8, 2>>(bytes)
    };
    let clock = read(&[(1, 1), (2, 300)]).unwrap();
    let mut buffer = [0; 16];
    let bytes = postcard::to_slice(&clock, &mut buffer).unwrap();
    assert_eq!(bytes, [2, 1, 1, 2, 0xac, 2]);
    for refused in [
        &[(2, 1), (1, 1)][..],
        &[(1, 1), (1, 1)],
        &[(1, 0)],
        &[(1, 1), (2, 1), (3, 1)],
    ] {
        assert!(read(refused).is_err(), "{refused:?}");
    }
}

#[test]
fn swapped_clocks_have_the_reverse_relation() {
    let [one, other] = [1, 2].map(|process| sparse::<4>(&Map::from([(process, 1)])));
    let empty = Sparse::default();
    for (left, right, relation) in [
        (&one, &one, Causality::Equal),
        (&empty, &one, Causality::Before),
        (&one, &empty, Causality::After),
        (&one, &other, Causality::Concurrent),
    ] {
        assert_eq!(left.causality(right), relation);
        assert_eq!(right.causality(left), relation.reverse());
    }
}
