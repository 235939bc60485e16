use std::collections::BTreeSet;

use clocks::Causality;
use clocks::version::{Full, IncrementError, RetireError, VersionVector};
use proptest::prelude::*;

use super::dot;
use crate::canonical::{check_decoding, round_trip};
use crate::history::check_semilattice;

type Vector = VersionVector<u8, 4>;

/// Copies of a file, each with its vector and its set of updates.
#[derive(Clone, Default)]
struct Copies {
    vectors: [Vector; 4],
    changes: [BTreeSet<(u8, u64)>; 4],
}

impl Copies {
    /// Replica `at` merges from `from`, or makes an update if the two are the same.
    fn step(&mut self, at: usize, from: usize) {
        let id = u8::try_from(at).unwrap();
        if at == from {
            let change = self.vectors[at].increment(id).expect("four replicas fit");
            assert!(self.changes[at].insert((id, change.counter.get())));
        } else {
            let (other, changes) = (self.vectors[from].clone(), self.changes[from].clone());
            assert_eq!(self.vectors[at].merge(&other), Ok(()));
            self.changes[at].extend(changes);
        }
    }
}

fn relation<T: Ord>(ours: &BTreeSet<T>, theirs: &BTreeSet<T>) -> Causality {
    Causality::from_news(!ours.is_subset(theirs), !theirs.is_subset(ours))
}

proptest! {
    #[test]
    fn vectors_are_sets_of_changes(steps in prop::collection::vec((0..4_usize, 0..4_usize), 0..40)) {
        let mut copies = Copies::default();
        let mut all = vec![copies.clone()];
        for (at, from) in steps {
            copies.step(at, from);
            all.push(copies.clone());
        }
        let known = || all.iter().flat_map(|copies| copies.vectors.iter().zip(&copies.changes));
        for (vector, changes) in copies.vectors.iter().zip(&copies.changes) {
            round_trip(vector);
            for (other, other_changes) in known() {
                let relation = relation(changes, other_changes);
                prop_assert_eq!(vector.causality(other), relation);
                prop_assert_eq!(vector.partial_cmp(other), relation.ordering());
            }
            for (id, counter) in (0..4).flat_map(|id| (1..40).map(move |counter| (id, counter))) {
                let is_known = changes.contains(&(id, counter));
                prop_assert_eq!(vector.includes(dot(id, counter)), is_known);
            }
        }
    }

    #[test]
    fn merge_is_a_join(counters in prop::array::uniform3(prop::array::uniform4(0..3_u64))) {
        let vectors = counters.map(|counters| {
            let mut vector = Vector::new();
            for (id, counter) in (0..).zip(counters).filter(|(_, counter)| *counter > 0) {
                vector.advance(dot(id, counter)).unwrap();
            }
            vector
        });
        check_semilattice(vectors.each_ref(), |a, b| {
            let mut merged = a.clone();
            merged.merge(b).expect("four replicas fit");
            merged
        })?;
    }

    #[test]
    fn any_bytes_are_a_vector_or_refused(bytes in prop::collection::vec(0..3_u8, 0..40)) {
        check_decoding::<VersionVector<u8, 2>>(&bytes);
    }
}

/// With vector clocks, two replicas that have exchanged everything would differ.
#[test]
fn merging_is_not_an_update() {
    let (mut left, mut right) = (Vector::new(), Vector::new());
    left.increment(0).unwrap();
    right.merge(&left).unwrap();
    left.merge(&right).unwrap();
    assert_eq!(left, right);
}

#[test]
fn errors_of_vectors_change_nothing() {
    let mut vector = VersionVector::<u8, 2>::new();
    vector.increment(1).unwrap();
    vector.advance(dot(2, u64::MAX)).unwrap();
    let before = vector.clone();
    let mut other = VersionVector::new();
    other.increment(1).unwrap();
    other.increment(1).unwrap();
    other.increment(3).unwrap();
    assert_eq!(vector.increment(3), Err(IncrementError::NoPlace));
    assert_eq!(vector.increment(2), Err(IncrementError::Exhausted));
    assert_eq!(vector.advance(dot(3, 1)), Err(Full));
    assert_eq!(vector.merge(&other), Err(Full));
    assert_eq!(vector.retire(dot(1, 2)), Err(RetireError::Missing));
    assert_eq!(vector.retire(dot(3, 1)), Err(RetireError::Missing));
    assert_eq!(vector.retire(dot(2, 7)), Err(RetireError::NotLast));
    assert_eq!(vector, before);
}

#[test]
fn vector_has_golden_bytes() {
    let mut vector = Vector::new();
    vector.advance(dot(7, 0x0102)).unwrap();
    vector.increment(3).unwrap();
    let entries = [
        [0, 2, 3, 0, 0, 0, 0, 0, 0, 0, 1].as_slice(),
        &[7, 0, 0, 0, 0, 0, 0, 1, 2],
    ];
    assert_eq!(round_trip(&vector), entries.concat());
    // 4 entries of 16 bytes, and a length.
    assert_eq!(size_of::<VersionVector<u64, 4>>(), 4 * 16 + 8);
}
