//! Vectors for numbered processes.

use clocks::Causality;
use clocks::vector::{Dense, ObserveError, TickError};
use proptest::prelude::*;

use super::{check_causality, stamps};
use crate::canonical::{check_decoding, round_trip};
use crate::history::{History, check_semilattice, histories};

pub(super) fn dense_stamps<const N: usize>(history: &History) -> Vec<Dense<N>> {
    stamps(
        history,
        vec![Dense::new(); history.processes],
        |clock, place| clock.tick(place).expect("the index is in range"),
        |clock, place, message| {
            clock
                .observe(place, message)
                .expect("the index is in range")
        },
    )
}

/// Mostly small numbers, so that many are equal.
fn vectors<const N: usize>() -> impl Strategy<Value = Dense<N>> {
    let counter = prop_oneof![4 => 0..3_u64, 1 => any::<u64>()];
    prop::collection::vec(counter, N)
        .prop_map(|counters| Dense::from_counters(counters.try_into().expect("N counters")))
}

/// A naive implementation of the definition.
fn naive<const N: usize>(a: &Dense<N>, b: &Dense<N>) -> Causality {
    let exceeds = |a: &Dense<N>, b: &Dense<N>| (0..N).any(|place| a.get(place) > b.get(place));
    match (exceeds(a, b), exceeds(b, a)) {
        (false, false) => Causality::Equal,
        (false, true) => Causality::Before,
        (true, false) => Causality::After,
        (true, true) => Causality::Concurrent,
    }
}

proptest! {
    #[test]
    fn stamps_are_related_as_their_events_are(history in histories(5, 40)) {
        let stamps = dense_stamps::<5>(&history);
        check_causality(&history, &stamps, Dense::causality)?;
    }

    /// The lengths are and are not multiples of the chunk size in which counters are compared.
    #[test]
    fn causality_is_its_definition_at_any_length(
        a in vectors::<19>(), b in vectors::<19>(), c in vectors::<16>(), d in vectors::<16>(),
        raised in 0..19_usize,
    ) {
        prop_assert_eq!(a.causality(&b), naive(&a, &b));
        prop_assert_eq!(c.causality(&d), naive(&c, &d));
        prop_assert_eq!(a.partial_cmp(&b), naive(&a, &b).ordering());
        let mut later = a.clone();
        if later.tick(raised).is_ok() {
            prop_assert_eq!(a.causality(&later), Causality::Before);
            prop_assert_eq!(later.causality(&a), Causality::After);
        }
    }

    #[test]
    fn merge_is_a_join(a in vectors::<9>(), b in vectors::<9>(), c in vectors::<9>()) {
        let merged = |a: &Dense<9>, b: &Dense<9>| {
            let mut merged = a.clone();
            merged.merge(b);
            assert!(merged >= *a && merged >= *b);
            merged
        };
        check_semilattice([&a, &b, &c], merged)?;
    }

    #[test]
    fn encoding_round_trips(clock in vectors::<5>(), random_bytes in prop::collection::vec(any::<u8>(), 0..24)) {
        round_trip(&clock);
        check_decoding::<Dense<2>>(&random_bytes);
    }
}

#[test]
fn bytes_are_the_counters_in_index_order() {
    let bytes = round_trip(&Dense::from_counters([1, 0x0203]));
    assert_eq!(bytes, [0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 2, 3]);
}

#[test]
fn takes_eight_bytes_per_process() {
    assert_eq!(size_of::<Dense<3>>(), 24);
    assert_eq!(size_of::<Dense<64>>(), 512);
}

#[test]
fn refuses_and_changes_nothing() {
    let full = Dense::from_counters([u64::MAX, 1]);
    let message = Dense::from_counters([0, 7]);
    let mut clock = full.clone();
    assert_eq!(clock.tick(0), Err(TickError::Exhausted));
    assert_eq!(clock.tick(2), Err(TickError::NoPlace));
    assert_eq!(clock.observe(0, &message), Err(ObserveError::Exhausted));
    assert_eq!(clock.observe(2, &message), Err(ObserveError::NoPlace));
    assert_eq!(clock.observe(1, &message), Err(ObserveError::Forgotten));
    assert_eq!(clock, full);
}

/// A process that restarts from zero reuses timestamps. The first message that it receives reveals
/// this.
#[test]
fn process_that_lost_its_counter_is_detected() {
    let (mut device, mut server) = (Dense::<2>::new(), Dense::<2>::new());
    device.tick(0).unwrap();
    device.tick(0).unwrap();
    server.observe(1, &device).unwrap();
    let mut device = Dense::new();
    device.tick(0).unwrap();
    assert_eq!(device.observe(0, &server), Err(ObserveError::Forgotten));
    device.merge(&server);
    device.observe(0, &server).unwrap();
    assert_eq!(device.counters(), &[3, 1]);
}

/// No message can exhaust the receiver's own counter.
#[test]
fn message_cannot_exhaust_its_receiver() {
    let mut clock = Dense::<2>::new();
    let hostile = Dense::from_counters([u64::MAX, u64::MAX]);
    assert_eq!(clock.observe(0, &hostile), Err(ObserveError::Forgotten));
    clock.tick(0).unwrap();
}

#[cfg(feature = "serde")]
#[test]
fn any_length_goes_through_serde() {
    let clock = Dense::from_counters([300; 40]);
    let mut buffer = [0; 80];
    let bytes = postcard::to_slice(&clock, &mut buffer).unwrap();
    assert_eq!(bytes.len(), 80);
    assert_eq!(postcard::from_bytes(bytes), Ok(clock));
    assert!(postcard::from_bytes::<Dense<40>>(&buffer[..78]).is_err());
}
