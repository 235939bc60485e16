//! Differential vector clocks against full ones.

use std::collections::BTreeSet;

use clocks::vector::delta::{Clock, Delta, ReceiveError};
use clocks::vector::{Dense, TickError};
use clocks::{Canonical, DecodeError};
use proptest::prelude::*;

use crate::canonical::{check_decoding, round_trip};
use crate::history::{Event, History, Kind, histories};

fn clock<const N: usize>(place: usize) -> Clock<N> {
    Clock::new(place, Dense::new()).expect("the index is in range")
}

/// The same history over lossless FIFO links: each receive gets the sender's oldest message in
/// flight.
fn in_order(history: &History) -> History {
    let mut events: Vec<Event> = Vec::new();
    let mut arrived = BTreeSet::new();
    for (index, event) in history.events.iter().enumerate() {
        let kind = match event.kind {
            Kind::Receive { sent } => {
                let link = |index: &usize| {
                    let sender = events[*index].process == history.events[sent].process;
                    sender && events[*index].kind == Kind::Send { to: event.process }
                };
                let on_its_way = (0..index).filter(link).find(|sent| arrived.insert(*sent));
                on_its_way.map_or(Kind::Local, |sent| Kind::Receive { sent })
            }
            Kind::Local | Kind::Send { .. } => event.kind,
        };
        events.push(Event { kind, ..*event });
    }
    History::new(history.processes, events)
}

/// Replays a history on differential and full clocks together. A rejected delta is skipped on the
/// full clock too. Returns the numbers of received and rejected messages.
fn side_by_side(history: &History) -> Result<(usize, usize), TestCaseError> {
    let mut clocks: Vec<Clock<5>> = (0..history.processes).map(clock).collect();
    let mut plain = vec![Dense::<5>::new(); history.processes];
    let mut sent: Vec<Option<(Delta<5>, Dense<5>)>> = Vec::new();
    let (mut received, mut refused) = (0, 0);
    for event in &history.events {
        let process = event.process;
        let mut message = None;
        match event.kind {
            Kind::Local => {
                clocks[process].tick().unwrap();
                plain[process].tick(process).unwrap();
            }
            Kind::Send { to } => {
                plain[process].tick(process).unwrap();
                message = Some((clocks[process].send(to).unwrap(), plain[process].clone()));
            }
            Kind::Receive { sent: index } => {
                let (delta, stamp) = sent[index].as_ref().expect("it was sent");
                let from = history.events[index].process;
                let before = clocks[process].clone();
                match clocks[process].receive(from, delta) {
                    Ok(()) => {
                        received += 1;
                        plain[process].observe(process, stamp).unwrap();
                    }
                    Err(error) => {
                        refused += 1;
                        prop_assert_eq!(&clocks[process], &before);
                        if error == ReceiveError::Missing {
                            clocks[from].resynchronise(process);
                        } else {
                            prop_assert_eq!(error, ReceiveError::Repeated);
                        }
                    }
                }
            }
        }
        prop_assert_eq!(clocks[process].clock(), &plain[process]);
        sent.push(message);
    }
    Ok((received, refused))
}

proptest! {
    /// On FIFO links every message is accepted, and every timestamp equals the full one.
    #[test]
    fn fifo_links_give_the_same_timestamps_as_full_vectors(history in histories(5, 60)) {
        let history = in_order(&history);
        let (received, refused) = side_by_side(&history)?;
        let arrivals = history.events.iter().filter(|event| matches!(event.kind, Kind::Receive { .. }));
        prop_assert_eq!((received, refused), (arrivals.count(), 0));
    }

    /// On other links, a message that would give a wrong timestamp is rejected.
    #[test]
    fn unordered_links_give_no_wrong_timestamp(history in histories(5, 60)) {
        side_by_side(&history)?;
    }

    #[test]
    fn encoding_round_trips(counters in prop::collection::vec(0..3_u64, 10), random_bytes in prop::collection::vec(0..4_u8, 0..40)) {
        let mut sender = Clock::<10>::new(3, Dense::from_counters(counters.try_into().unwrap())).unwrap();
        round_trip(&sender.send(1).unwrap());
        round_trip(&sender.send(1).unwrap());
        check_decoding::<Delta<10>>(&random_bytes);
        let likely = [&[0; 8], &random_bytes[..]].concat();
        check_decoding::<Delta<1>>(&likely);
        check_decoding::<Delta<2>>(&likely);
    }
}

#[test]
fn gap_repeat_and_reordering_are_told_apart_and_healed() {
    let (mut alice, mut bob) = (clock::<3>(0), clock::<3>(1));
    let [first, second, third] = [(); 3].map(|()| alice.send(1).unwrap());
    bob.receive(0, &first).unwrap();
    assert_eq!(bob.receive(0, &third), Err(ReceiveError::Missing));
    assert_eq!(bob.receive(0, &first), Err(ReceiveError::Repeated));
    alice.resynchronise(1);
    let all = alice.send(1).unwrap();
    bob.receive(0, &all).unwrap();
    assert_eq!(bob.receive(0, &second), Err(ReceiveError::Repeated));
    assert_eq!(bob.clock().counters(), &[4, 2, 0]);
}

/// A receiver that lost its clock first reports a gap, and then detects the loss from a full
/// vector.
#[test]
fn receiver_that_forgot_its_clock_is_told() {
    let (mut alice, mut bob) = (clock::<2>(0), clock::<2>(1));
    bob.receive(0, &alice.send(1).unwrap()).unwrap();
    alice.receive(1, &bob.send(0).unwrap()).unwrap();
    let kept = bob.clock().clone();
    let mut bob = clock::<2>(1);
    let delta = alice.send(1).unwrap();
    assert_eq!(bob.receive(0, &delta), Err(ReceiveError::Missing));
    alice.resynchronise(1);
    let all = alice.send(1).unwrap();
    assert_eq!(bob.receive(0, &all), Err(ReceiveError::Forgotten));
    let mut bob = Clock::new(1, kept).unwrap();
    assert_eq!(bob.receive(0, &all), Ok(()));
}

#[test]
fn errors_change_nothing() {
    assert_eq!(Clock::<2>::new(2, Dense::new()), None);
    let mut sender = clock::<2>(0);
    let before = sender.clone();
    assert_eq!(sender.send(2), Err(TickError::NoPlace));
    let delta = clock(1).send(0).unwrap();
    assert_eq!(sender.receive(2, &delta), Err(ReceiveError::NoPlace));
    sender.resynchronise(2);
    assert_eq!(sender, before);
    let mut spent = Clock::<2>::new(0, Dense::from_counters([u64::MAX, 0])).unwrap();
    let before = spent.clone();
    assert_eq!(spent.tick(), Err(TickError::Exhausted));
    assert_eq!(spent.send(1), Err(TickError::Exhausted));
    assert_eq!(spent.receive(1, &delta), Err(ReceiveError::Exhausted));
    assert_eq!(spent, before);
}

/// Two of 64 processes communicate. A full vector is 512 bytes, and each delta after the first two
/// is 24.
#[test]
fn delta_is_shorter_than_the_vector() {
    let known: [u64; 64] = std::array::from_fn(|place| if place == 1 { 0 } else { 9 });
    let mut alice = Clock::<64>::new(0, Dense::from_counters(known)).unwrap();
    let mut bob = clock::<64>(1);
    let lens = [(); 3].map(|()| {
        let question = alice.send(1).unwrap();
        bob.receive(0, &question).unwrap();
        let answer = bob.send(0).unwrap();
        alice.receive(1, &answer).unwrap();
        [question, answer].map(|delta| round_trip(&delta).len())
    });
    assert_eq!(lens, [[520, 528], [24, 24], [24, 24]]);
    assert_eq!(Dense::<64>::LEN_MAX, 512);
    assert_eq!(Delta::<64>::LEN_MAX, 528);
}

#[test]
fn delta_has_golden_bytes() {
    let mut alice = Clock::<9>::new(8, Dense::from_counters([0, 0, 7, 0, 0, 0, 0, 0, 1])).unwrap();
    let bytes = round_trip(&alice.send(1).unwrap());
    let expected = [
        [0, 0, 0, 0, 0, 0, 0, 0].as_slice(),
        &[0b100, 0, 0, 0, 0, 0, 0, 0, 7],
        &[0b1, 0, 0, 0, 0, 0, 0, 0, 2],
    ];
    assert_eq!(bytes, expected.concat());
    let bytes = round_trip(&alice.send(1).unwrap());
    let expected = [
        [0, 0, 0, 0, 0, 0, 0, 2].as_slice(),
        &[0],
        &[0b1, 0, 0, 0, 0, 0, 0, 0, 3],
    ];
    assert_eq!(bytes, expected.concat());
}

#[test]
fn out_of_range_bits_and_zero_counters_are_rejected() {
    let read = |bits: u8, counter: u8| {
        let bytes = [[0; 8].as_slice(), &[bits, 0, 0, 0, 0, 0, 0, 0, counter]].concat();
        Delta::<2>::from_bytes(&bytes).map(|_| ())
    };
    assert_eq!(read(0b10, 1), Ok(()));
    assert_eq!(read(0b10, 0), Err(DecodeError::NotCanonical));
    assert_eq!(read(0b100, 1), Err(DecodeError::NotCanonical));
}

#[test]
fn clock_takes_four_vectors_and_an_index() {
    assert_eq!(size_of::<Clock<64>>(), 4 * 512 + 8);
}
