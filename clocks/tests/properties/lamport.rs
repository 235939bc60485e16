//! Lamport clocks, checked against the happens-before oracle.

use clocks::lamport::{Clock, Exhausted, ObserveError, Stamp};
use clocks::{Canonical, Causality};
use proptest::prelude::*;

use crate::canonical::{check_decoding, round_trip};
use crate::history::{self, History, Kind};

fn stamps(history: &History) -> Vec<Stamp<u8>> {
    let mut clocks = vec![Clock::new(100); history.processes];
    let mut stamps: Vec<Stamp<u8>> = Vec::new();
    for event in &history.events {
        let clock = &mut clocks[event.process];
        let counter = match event.kind {
            Kind::Local | Kind::Send { .. } => clock.tick().unwrap(),
            Kind::Receive { sent } => clock.observe(stamps[sent].counter).unwrap(),
        };
        let id = u8::try_from(event.process).unwrap();
        stamps.push(Stamp { counter, id });
    }
    stamps
}

proptest! {
    #[test]
    fn causes_have_smaller_stamps_and_no_two_are_equal(history in history::histories(4, 60)) {
        let stamps = stamps(&history);
        for (a, b) in history.pairs() {
            match history.causality(a, b) {
                Causality::Equal => {}
                Causality::Before => prop_assert!(stamps[a].counter < stamps[b].counter),
                Causality::After => prop_assert!(stamps[a].counter > stamps[b].counter),
                Causality::Concurrent => prop_assert_ne!(stamps[a], stamps[b]),
            }
        }
    }

    #[test]
    fn bytes_sort_as_stamps_do(a: (u64, u16), b: (u64, u16), same: bool) {
        let a = Stamp { counter: a.0, id: a.1 };
        let b = Stamp { counter: if same { a.counter } else { b.0 }, id: b.1 };
        prop_assert_eq!(round_trip(&a).cmp(&round_trip(&b)), a.cmp(&b));
    }

    #[test]
    fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
        check_decoding::<Stamp<u16>>(&bytes);
    }
}

#[test]
fn stamp_has_these_bytes() {
    let stamp = Stamp {
        counter: 0x0102,
        id: 7_u16,
    };
    assert_eq!(round_trip(&stamp), [0, 0, 0, 0, 0, 0, 1, 2, 0, 7]);
    assert_eq!(Stamp::<[u8; 8]>::LEN_MAX, 16);
}

/// Without the id, processes could order two events with the same counter differently.
#[test]
fn ties_are_broken_by_the_process() {
    let stamp = |id| Stamp {
        counter: Clock::new(0).tick().unwrap(),
        id,
    };
    assert_eq!(stamp('a').counter, stamp('b').counter);
    assert!(stamp('a') < stamp('b'));
}

/// A smaller counter does not imply causality.
#[test]
fn smaller_number_does_not_mean_before() {
    let event = |process| history::Event {
        process,
        kind: Kind::Local,
    };
    let history = History::new(2, vec![event(0), event(1), event(1)]);
    let stamps = stamps(&history);
    assert!(stamps[0].counter < stamps[2].counter);
    assert_eq!(history.causality(0, 2), Causality::Concurrent);
}

/// At 50 events per millisecond, a 32-bit counter would wrap after a day and reverse the order.
#[test]
fn counter_continues_beyond_32_bits() {
    let last = u64::from(u32::MAX);
    let mut clock = Clock::restore(0, last);
    assert_eq!(clock.tick(), Ok(last + 1));
    assert!(clock.observe(last).unwrap() > last + 1);
}

#[test]
fn exhausted_counter_fails_and_does_not_wrap() {
    let mut clock = Clock::restore(u64::MAX, u64::MAX - 1);
    assert_eq!(clock.tick(), Ok(u64::MAX));
    let before = clock.clone();
    assert_eq!(clock.tick(), Err(Exhausted));
    assert_eq!(clock.observe(3), Err(ObserveError::Exhausted));
    assert_eq!(clock, before);
    let mut fresh = Clock::new(u64::MAX);
    assert_eq!(fresh.observe(u64::MAX), Err(ObserveError::Exhausted));
    assert_eq!(fresh, Clock::new(u64::MAX));
}

#[test]
fn one_message_cannot_use_up_the_clock() {
    let mut clock = Clock::new(1_000);
    assert_eq!(clock.tick(), Ok(1));
    let before = clock.clone();
    let refused = ObserveError::TooFarAhead {
        ahead: u64::MAX - 2,
    };
    assert_eq!(clock.observe(u64::MAX - 1), Err(refused));
    assert_eq!(
        clock.observe(1_002),
        Err(ObserveError::TooFarAhead { ahead: 1_001 })
    );
    assert_eq!(clock, before);
    assert_eq!(clock.observe(1_001), Ok(1_002));
    // An old counter is never rejected.
    assert_eq!(clock.observe(0), Ok(1_003));
}

/// Each small step is accepted, and in the end a correct process's message is rejected.
#[test]
fn byzantine_sender_can_separate_two_correct_clocks() {
    let (mut misled, mut other) = (Clock::new(1_000), Clock::new(1_000));
    misled.observe(1_000).unwrap();
    let honest = misled.observe(2_000).unwrap();
    let refused = ObserveError::TooFarAhead { ahead: 2_001 };
    assert_eq!(other.observe(honest), Err(refused));
}

#[test]
fn sizes_are_as_documented() {
    assert_eq!(size_of::<Clock>(), 16);
    assert_eq!(size_of::<Stamp<u64>>(), 16);
}
