//! Bloom clocks, and their bound on false positives.

use clocks::vector::{Bloom, Exhausted};
use clocks::{Canonical, Causality, Jitter};
use proptest::prelude::*;

use super::stamps;
use crate::canonical::{check_decoding, round_trip};
use crate::history::{check_semilattice, histories};

fn after<const M: usize, const K: usize>(events: std::ops::Range<u64>) -> Bloom<M, K> {
    let mut clock = Bloom::new();
    events.for_each(|event| clock.tick(event).expect("there is room"));
    clock
}

proptest! {
    /// Ordered events are never reported as concurrent, so a result of `Concurrent` is certain.
    #[test]
    fn concurrent_is_certain(history in histories(5, 40), start: u64) {
        let next = std::cell::Cell::new(start);
        let event = || next.replace(next.get().wrapping_add(1));
        let stamps = stamps(
            &history,
            vec![Bloom::<16, 2>::new(); history.processes],
            |clock, _| clock.tick(event()).unwrap(),
            |clock, _, message| clock.observe(event(), message).unwrap(),
        );
        for (a, b) in history.pairs() {
            let (truth, guess) = (history.causality(a, b), stamps[a].guess(&stamps[b]));
            prop_assert!(truth == Causality::Concurrent || truth == guess.causality);
            prop_assert_eq!(guess.causality == Causality::Concurrent, guess.doubt_ppm == 0);
        }
    }

    #[test]
    fn merge_is_a_join(a in 0..9_u64, b in 9..20_u64, c in 0..20_u64) {
        let merged = |a: &Bloom<8, 2>, b: &Bloom<8, 2>| {
            let mut merged = a.clone();
            merged.merge(b);
            merged
        };
        check_semilattice([&after(0..a), &after(5..b), &after(c..25)], merged)?;
    }

    #[test]
    fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..16)) {
        check_decoding::<Bloom<2, 1>>(&bytes);
    }
}

/// The fraction of concurrent pairs that are mistaken for ordered is at most the accepted
/// `doubt_ppm`.
#[test]
fn doubt_bounds_the_false_positive_rate() {
    const PAIRS: u64 = 20_000;
    let mut numbers = Jitter::new(1);
    let mut doubts = Vec::new();
    for _ in 0..PAIRS {
        let mut a = Bloom::<32, 2>::new();
        (0..numbers.below(20)).for_each(|_| a.tick(numbers.next_u64()).unwrap());
        let mut b = a.clone();
        a.tick(numbers.next_u64()).unwrap();
        (0..=numbers.below(20)).for_each(|_| b.tick(numbers.next_u64()).unwrap());
        let guess = a.guess(&b);
        if guess.causality != Causality::Concurrent {
            doubts.push(u64::from(guess.doubt_ppm));
        }
    }
    for limit_ppm in [20_000, 50_000, 100_000, 200_000, 500_000] {
        let fooled = doubts.iter().filter(|doubt| **doubt <= limit_ppm).count() as u64;
        assert!(
            fooled > 0 && fooled * 1_000_000 <= limit_ppm * PAIRS,
            "{fooled} at {limit_ppm}"
        );
    }
}

/// Distant events always look ordered, and `doubt_ppm` reports that the result is meaningless.
#[test]
fn distant_events_look_ordered_with_maximum_doubt() {
    let (lonely, busy) = (after::<16, 2>(1_000..1_001), after::<16, 2>(0..200));
    let guess = lonely.guess(&busy);
    assert_eq!(
        (guess.causality, guess.doubt_ppm),
        (Causality::Before, 1_000_000)
    );
    assert_eq!(busy.guess(&lonely).causality, Causality::After);
}

/// An event must map to the same counters on every target and in every release.
#[test]
fn bytes_are_the_counters() {
    let bytes = round_trip(&after::<4, 2>(0..3));
    assert_eq!(bytes, [0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 2]);
}

#[test]
fn bloom_takes_four_bytes_for_each_counter() {
    assert_eq!(size_of::<Bloom<64, 3>>(), 256);
}

#[test]
fn exhausted_counter_fails_and_changes_nothing() {
    let spent = Bloom::<1, 2>::from_bytes(&(u32::MAX - 2).to_be_bytes()).unwrap();
    let mut clock = spent.clone();
    clock.tick(1).unwrap();
    let last = clock.clone();
    assert_eq!(clock.tick(2), Err(Exhausted));
    assert_eq!(clock.observe(2, &spent), Err(Exhausted));
    assert_eq!(clock, last);
    let mut fresh = Bloom::new();
    assert_eq!(fresh.observe(2, &last), Err(Exhausted));
    assert_eq!(fresh, Bloom::new());
}

#[test]
fn clock_without_counters_or_hashes_has_maximum_doubt() {
    assert_eq!(after::<0, 2>(0..3).guess(&after(0..1)).doubt_ppm, 1_000_000);
    assert_eq!(after::<2, 0>(0..3).guess(&after(0..1)).doubt_ppm, 1_000_000);
}

#[test]
fn doubt_grows_with_the_counters_that_differ() {
    // The doubt is ((differing + 2) / 8)^2.
    for (differing, doubt_ppm) in [(0, 62_500), (1, 140_625), (4, 562_500), (7, 1_000_000)] {
        let mut bytes = [0; 32];
        bytes[..4 * differing].fill(1);
        let later = Bloom::<8, 2>::from_bytes(&bytes).unwrap();
        assert_eq!(later.guess(&Bloom::default()).doubt_ppm, doubt_ppm);
        assert_eq!(Bloom::default().guess(&later).doubt_ppm, doubt_ppm);
    }
}
