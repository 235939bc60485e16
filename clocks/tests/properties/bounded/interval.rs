//! `Interval` and `Drift` against their definitions.

use clocks::bounded::{Drift, Interval};
use clocks::{Canonical, DecodeError, Duration, WallTime};
use proptest::prelude::*;

use crate::canonical::{check_decoding, round_trip};

fn interval(earliest: u64, latest: u64) -> Interval {
    Interval::new(
        WallTime::from_micros(earliest),
        WallTime::from_micros(latest),
    )
    .unwrap()
}

/// All intervals within the first few microseconds, with the times that they contain.
fn all() -> impl Iterator<Item = (Interval, Vec<u64>)> {
    (0..6).flat_map(|a| (a..6).map(move |b| (interval(a, b), (a..=b).collect())))
}

#[test]
fn relations_are_those_of_sets_of_times() {
    for (a, times_a) in all() {
        let width = times_a.len() as u64 - 1;
        assert_eq!(a.width(), Duration::from_micros(width));
        for time in 0..6 {
            let contains = a.contains(WallTime::from_micros(time));
            assert_eq!(contains, times_a.contains(&time));
        }
        for (b, times_b) in all() {
            let before = times_a.iter().all(|x| times_b.iter().all(|y| x < y));
            assert_eq!(a.definitely_before(b), before);
            assert_eq!(b.definitely_after(a), before);

            let both: Vec<u64> = times_a
                .iter()
                .copied()
                .filter(|x| times_b.contains(x))
                .collect();
            let both = both
                .first()
                .map(|first| interval(*first, *both.last().unwrap()));
            assert_eq!(a.intersection(b), both);
        }
    }
}

#[test]
fn interval_cannot_be_inverted() {
    let (early, late) = (WallTime::from_micros(1), WallTime::from_micros(2));
    assert_eq!(Interval::new(late, early), None);
    let bytes = [round_trip(&late), round_trip(&early)].concat();
    assert_eq!(Interval::from_bytes(&bytes), Err(DecodeError::NotCanonical));
}

#[cfg(feature = "serde")]
#[test]
fn inverted_interval_is_not_deserialised() {
    let mut buffer = [0; 32];
    let bytes = postcard::to_slice(&interval(1, 2), &mut buffer).unwrap();
    assert_eq!(bytes, [1, 2]);
    assert_eq!(postcard::from_bytes(&[1, 2]), Ok(interval(1, 2)));
    assert!(postcard::from_bytes::<Interval>(&[2, 1]).is_err());
}

#[test]
fn interval_has_golden_bytes() {
    let expected = [0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 0, 0, 0, 3, 4];
    assert_eq!(round_trip(&interval(0x102, 0x304)), expected);
}

#[test]
fn drift_of_one_half_is_unbounded() {
    for ppb in [500_000_000, 1_000_000_000, u32::MAX] {
        let drift = Drift::from_ppb(ppb);
        assert_eq!(drift.growth(Duration::ZERO), Duration::ZERO);
        assert_eq!(drift.growth(Duration::from_micros(1)), Duration::MAX);
    }
}

proptest! {
    #[test]
    fn any_bytes_are_an_interval_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
        check_decoding::<Interval>(&bytes);
    }

    /// The growth is at least the error of a clock that is slow by the full drift, and barely more.
    #[test]
    fn growth_rounds_outward(ppb in 0..500_000_000_u32, elapsed: u64) {
        let growth = Drift::from_ppb(ppb).growth(Duration::from_micros(elapsed));
        let growth = u128::from(growth.as_micros());
        let (ppb, elapsed) = (u128::from(ppb), u128::from(elapsed));
        let exact = (elapsed * ppb).div_ceil(1_000_000_000 - ppb);
        prop_assert!(growth >= exact);
        prop_assert!(growth <= exact + (elapsed >> 32) + 1);
    }
}

#[test]
fn drift_keeps_its_parts_per_billion() {
    for ppb in [0, 15_000, u32::MAX] {
        assert_eq!(Drift::from(ppb).as_ppb(), ppb);
        assert_eq!(u32::from(Drift::from_ppb(ppb)), ppb);
    }
}
