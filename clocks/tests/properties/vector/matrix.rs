//! Matrix clocks and stability, against the happens-before oracle.

use clocks::vector::{Dense, Matrix, ObserveError, TickError};
use clocks::{Canonical, Causality, DecodeError};
use proptest::prelude::*;

use super::{check_causality, dense::dense_stamps, stamps};
use crate::canonical::{check_decoding, round_trip};
use crate::history::{History, histories};

fn matrix<const N: usize>(place: usize) -> Matrix<N> {
    Matrix::new(place).expect("the index is in range")
}

/// The timestamp of the last event of `process` in the causal past of event `index`, inclusive.
fn heard_of(history: &History, stamps: &[Dense<4>], index: usize, process: usize) -> Dense<4> {
    let known = (0..=index).rev().find(|&earlier| {
        history.events[earlier].process == process
            && matches!(
                history.causality(earlier, index),
                Causality::Before | Causality::Equal
            )
    });
    known.map_or_else(Dense::new, |earlier| stamps[earlier].clone())
}

proptest! {
    /// Each row is exactly the vector of that process's last event in the causal past.
    #[test]
    fn rows_are_the_last_known_vectors(history in histories(4, 40)) {
        let clocks: Vec<Matrix<4>> = (0..history.processes).map(matrix).collect();
        let observe = |matrix: &mut Matrix<4>, _, message: &Matrix<4>| matrix.observe(message).unwrap();
        let matrices = stamps(&history, clocks, |matrix, _| matrix.tick().unwrap(), observe);
        check_causality(&history, &matrices, |a, b| a.clock().causality(b.clock()))?;
        let stamps = dense_stamps::<4>(&history);
        for (index, matrix) in matrices.iter().enumerate() {
            for process in 0..4 {
                let expected = heard_of(&history, &stamps, index, process);
                prop_assert_eq!(matrix.row(process), Some(&expected));
            }
        }
    }

    /// Every process has seen a stable event, so it is safe to drop. With vectors alone, events
    /// become stable later, but never too early.
    #[test]
    fn all_processes_have_seen_stable_events(history in histories(3, 60)) {
        let mut whole: Vec<Matrix<3>> = (0..3).map(matrix).collect();
        let mut vector_only = whole.clone();
        let mut sent = Vec::new();
        for event in &history.events {
            let process = event.process;
            if let crate::history::Kind::Receive { sent: index } = event.kind {
                let (all, vector): &(Matrix<3>, Dense<3>) = &sent[index];
                whole[process].observe(all).unwrap();
                vector_only[process].observe_vector(history.events[index].process, vector).unwrap();
            } else {
                whole[process].tick().unwrap();
                vector_only[process].tick().unwrap();
            }
            sent.push((whole[process].clone(), vector_only[process].clock().clone()));
            prop_assert_eq!(whole[process].clock(), vector_only[process].clock());
            for author in 0..3 {
                let stable = whole[process].stable(author);
                prop_assert!(whole.iter().all(|matrix| matrix.clock().get(author) >= stable));
                prop_assert!(vector_only[process].stable(author) <= stable);
            }
        }
    }

    #[test]
    fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(0..3_u8, 33..40)) {
        check_decoding::<Matrix<2>>(&bytes);
        check_decoding::<Matrix<2>>(&[&[0], &bytes[..33]].concat());
    }
}

/// Three replicas send in a ring. After two rounds the first entry is stable everywhere.
#[test]
fn entry_is_stable_once_all_have_reported_it() {
    let mut ring: Vec<Matrix<3>> = (0..3).map(matrix).collect();
    let mut stable = Vec::new();
    for from in [0, 1, 2, 0, 1] {
        ring[from].tick().unwrap();
        let message = ring[from].clone();
        ring[(from + 1) % 3].observe(&message).unwrap();
        stable.push([0, 1, 2].map(|place: usize| ring[place].stable(0).unwrap()));
    }
    assert_eq!(
        stable,
        [[0, 0, 0], [0, 0, 1], [1, 0, 1], [1, 1, 1], [1, 1, 3]]
    );
}

/// A vector describes only its sender, so every process has to be heard from directly.
#[test]
fn vectors_alone_make_an_entry_stable_as_well() {
    let [mut author, mut near, mut far] = [0, 1, 2].map(matrix::<3>);
    author.tick().unwrap();
    for (place, reader) in [(1, &mut near), (2, &mut far)] {
        assert_eq!(author.stable(0), Some(0));
        reader.observe_vector(0, author.clock()).unwrap();
        author.observe_vector(place, reader.clock()).unwrap();
    }
    assert_eq!(author.stable(0), Some(1));
}

/// The size is quadratic in the number of processes.
#[test]
fn matrix_takes_a_vector_per_process_and_an_index() {
    assert_eq!(size_of::<Matrix<8>>(), 512 + 8);
    assert_eq!(size_of::<Matrix<64>>(), 32 * 1024 + 8);
    assert_eq!(Matrix::<64>::LEN_MAX, 32 * 1024 + 2);
}

#[test]
fn bytes_are_the_index_and_the_rows() {
    let mut alice = matrix::<2>(0);
    let mut bob = matrix::<2>(1);
    alice.tick().unwrap();
    bob.observe(&alice).unwrap();
    let bytes = round_trip(&bob);
    let numbers = [1, 0, 1, 1].map(u64::to_be_bytes);
    assert_eq!(bytes, [&[0, 1], numbers.as_flattened()].concat());
    let bad_index = [&[0, 2], numbers.as_flattened()].concat();
    assert_eq!(
        Matrix::<2>::from_bytes(&bad_index),
        Err(DecodeError::NotCanonical)
    );
}

#[test]
fn refuses_and_changes_nothing() {
    assert_eq!(Matrix::<2>::new(2), None);
    let [mut clock, other] = [0, 1].map(matrix::<2>);
    assert_eq!(
        clock.observe_vector(2, other.clock()),
        Err(ObserveError::NoPlace)
    );
    let forgotten = Dense::from_counters([u64::MAX, 1]);
    assert_eq!(
        clock.observe_vector(1, &forgotten),
        Err(ObserveError::Forgotten)
    );
    assert_eq!(clock, matrix(0));
    assert_eq!((clock.stable(2), clock.row(2)), (None, None));

    let spent = [
        &[0, 0],
        [u64::MAX, 0, 0, 0].map(u64::to_be_bytes).as_flattened(),
    ]
    .concat();
    let spent = Matrix::<2>::from_bytes(&spent).unwrap();
    let mut clock = spent.clone();
    assert_eq!(clock.tick(), Err(TickError::Exhausted));
    assert_eq!(clock.observe(&other), Err(ObserveError::Exhausted));
    assert_eq!(clock, spent);
}

/// A message's row for the receiver is ignored, because it could exhaust the receiver's counter.
#[test]
fn message_cannot_exhaust_its_receiver() {
    let rows = [[u64::MAX, 0], [0, 1]].map(|row| row.map(u64::to_be_bytes));
    let bytes = [&[0, 1], rows.as_flattened().as_flattened()].concat();
    let mut clock = matrix::<2>(0);
    clock.observe(&Matrix::from_bytes(&bytes).unwrap()).unwrap();
    assert_eq!(clock.clock().counters(), &[1, 1]);
}

#[cfg(feature = "serde")]
#[test]
fn matrix_with_a_bad_index_is_not_deserialised() {
    let mut matrix = matrix::<2>(1);
    matrix.tick().unwrap();
    let mut buffer = [0; 8];
    let bytes = postcard::to_slice(&matrix, &mut buffer).unwrap();
    assert_eq!(bytes, [1, 0, 0, 0, 1]);
    assert_eq!(postcard::from_bytes(bytes), Ok(matrix));
    assert!(postcard::from_bytes::<Matrix<2>>(&[2, 0, 0, 0, 1]).is_err());
}
