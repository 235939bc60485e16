//! `Stamp` on machines that write, read and exchange messages, checked against the true order.

use std::assert_matches;

use clocks::bounded::{Clock, Interval, Read, Stamp};
use clocks::hybrid::{self, Limits, Time};
use clocks::{Canonical, DecodeError, Duration, WallTime};
use proptest::prelude::*;

use super::truth::SimTime;
use crate::canonical::{check_decoding, round_trip};

const SECOND: Duration = Duration::from_secs(1);

fn time(wall: u64, logical: u64) -> Time {
    Time::from_bits(wall << 12 | logical)
}

fn stamp(wall: u64, latest: u64) -> Stamp {
    Stamp::new(time(wall, 0), WallTime::from_micros(latest).into()).unwrap()
}

#[test]
fn read_restarts_only_within_the_uncertainty() {
    let reader = stamp(100, 150);
    assert_eq!(reader.read(time(99, 7)), Read::Visible);
    assert_eq!(reader.read(time(100, 0)), Read::Visible);
    assert_eq!(reader.read(time(151, 0)), Read::Invisible);
    let Read::Restart(again) = reader.read(time(130, 3)) else {
        panic!("the write is within the uncertainty window");
    };
    assert_eq!(again.read(time(120, 0)), Read::Visible);
    assert_eq!(again.read(time(130, 3)), Read::Visible);
    // A restart does not move the end of the uncertainty window.
    assert_matches!(again.read(time(150, 0)), Read::Restart(_));
    assert_eq!(again.read(time(151, 0)), Read::Invisible);
}

#[test]
fn stamp_from_the_future_is_refused() {
    let now = Interval::around(WallTime::from_micros(100), Duration::from_micros(10));
    assert!(Stamp::new(time(110, 4_095), now).is_some());
    assert_eq!(Stamp::new(time(111, 0), now), None);
}

#[test]
fn stamp_has_golden_bytes_that_sort_as_it_does() {
    let bytes = round_trip(&stamp(0x10, 0x203));
    assert_eq!(bytes, [0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0, 2, 3]);
    assert_eq!(size_of::<Stamp>(), bytes.len());
    let inverted = [[0, 0, 0, 0, 0, 1, 0, 0], [0, 0, 0, 0, 0, 0, 0, 15]].concat();
    assert_eq!(
        Stamp::<12>::from_bytes(&inverted),
        Err(DecodeError::NotCanonical)
    );
}

#[cfg(feature = "serde")]
#[test]
fn inverted_stamp_is_not_deserialised() {
    let mut buffer = [0; 32];
    let bytes = postcard::to_slice(&stamp(0, 9), &mut buffer).unwrap();
    assert_eq!(bytes, [0, 9]);
    assert_eq!(postcard::from_bytes(&[0, 9]), Ok(stamp(0, 9)));
    assert!(postcard::from_bytes::<Stamp>(&[0x80, 0x80, 1, 3]).is_err());
}

/// Which end of the interval drives the hybrid clocks.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Driven {
    ByEarliest,
    ByLatest,
}

#[derive(Clone, Debug)]
struct Event {
    machine: usize,
    /// The delay before the event in nanoseconds, and the clocks' speeds during it.
    after: u64,
    wander: [i8; 3],
    /// The earlier event whose message this one receives.
    hears: Option<prop::sample::Index>,
}

/// The stamp and the true time of each event, or `None` if a stamp was rejected.
fn run(events: &[Event], errors: [i32; 3], driven: Driven) -> Option<Vec<(Stamp, WallTime)>> {
    let mut sim = SimTime::new(1 << 40, &[(5, 50_000), (1 << 30, 200_000), (0, 10_000_000)]);
    let limits = Limits {
        accept_ahead: SECOND,
        mint_ahead: SECOND,
    };
    let mut machines = [0, 1, 2].map(|index| {
        let mut clock = Clock::new(sim.drift(index), Duration::MAX);
        clock.synchronise(sim.estimate(index, errors[index]));
        (clock, hybrid::Clock::<12>::new(limits))
    });
    let mut stamps: Vec<(Stamp, WallTime)> = Vec::new();
    for event in events {
        sim.pass(event.after, |index| event.wander[index]);
        let (clock, hybrid) = &mut machines[event.machine];
        let now = clock.now(sim.local(event.machine)).unwrap();
        let physical = match driven {
            Driven::ByEarliest => now.earliest(),
            Driven::ByLatest => now.latest(),
        };
        let heard = event
            .hears
            .filter(|_| !stamps.is_empty())
            .map(|index| index.get(&stamps).0);
        let time = match heard {
            Some(heard) => hybrid.observe(physical, heard.time()).unwrap(),
            None => hybrid.tick(physical).unwrap(),
        };
        stamps.push((Stamp::new(time, now)?, sim.truth()));
    }
    Some(stamps)
}

/// Whether any reader, restarting as required, misses a write that completed before it began.
fn overlooked(stamps: &[(Stamp, WallTime)]) -> bool {
    stamps.iter().enumerate().any(|(index, (reader, _))| {
        let mut reader = *reader;
        let finished = stamps[..index].iter().map(|(writer, _)| writer.time());
        let mut reads = finished.clone();
        while let Some(written) = reads.next() {
            match reader.read(written) {
                Read::Visible => {}
                Read::Restart(again) => {
                    reader = again;
                    reads = finished.clone();
                }
                Read::Invisible => return true,
            }
        }
        false
    })
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = (
        0..3_usize,
        prop_oneof![0..10_000_u64, 0..50_000_000_u64],
        any::<[i8; 3]>(),
        any::<Option<prop::sample::Index>>(),
    );
    let event = event.prop_map(|(machine, after, wander, hears)| Event {
        machine,
        after,
        wander,
        hears,
    });
    prop::collection::vec(event, 1..30)
}

/// Shows that the property below can fail. If the latest time drives the clocks, a fast machine
/// writes into the future of an accurate one, which misses the write.
#[test]
fn clocks_driven_by_the_latest_time_overlook_what_was_written() {
    let event = |machine| Event {
        machine,
        after: 1_000,
        wander: [0; 3],
        hears: None,
    };
    let events = [event(0), event(1)];
    let stamps = run(&events, [5_000, 0, 0], Driven::ByLatest).unwrap();
    assert!(overlooked(&stamps));
    let stamps = run(&events, [5_000, 0, 0], Driven::ByEarliest).unwrap();
    assert!(!overlooked(&stamps));
}

proptest! {
    #[test]
    fn certain_order_is_the_true_one_and_no_finished_write_is_overlooked(
        events in events(),
        errors in prop::array::uniform3(-10_000..10_000_i32),
    ) {
        let stamps = run(&events, errors, Driven::ByEarliest).expect("no clock is ahead of the truth");
        prop_assert!(!overlooked(&stamps));
        for (index, (stamp, truth)) in stamps.iter().enumerate() {
            prop_assert!(stamp.time().wall() <= *truth && *truth <= stamp.latest());
            for (earlier, _) in &stamps[..index] {
                prop_assert!(!stamp.definitely_before(*earlier));
                prop_assert!(!earlier.definitely_after(*stamp));
            }
        }
    }

    #[test]
    fn any_bytes_are_a_stamp_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
        check_decoding::<Stamp>(&bytes);
    }

    #[test]
    fn bytes_sort_as_stamps_do(a: [u64; 2], b: [u64; 2]) {
        let [a, b] = [a, b].map(|[bits, more]| {
            let time = <Time>::from_bits(bits);
            Stamp::new(time, time.wall().saturating_add(Duration::from_micros(more)).into()).unwrap()
        });
        prop_assert_eq!(round_trip(&a).cmp(&round_trip(&b)), a.cmp(&b));
    }
}
