//! `HotKeys` against exact counts.

use std::collections::HashMap;

use hashring::hot::{HotKeys, reader};
use hashring::replicas::Candidates;
use hashring::{Key, hash};
use proptest::prelude::*;

use crate::replicas::Naive;
use crate::stats::keys;

/// An exact counter for every key. After a fade it keeps the half, rounded both down and up.
#[derive(Default)]
struct Exact {
    counts: HashMap<Key, (u64, u64)>,
}

impl Exact {
    fn count(&mut self, key: Key) {
        let (down, up) = self.counts.entry(key).or_default();
        *down += 1;
        *up += 1;
    }

    fn fade(&mut self) {
        for (down, up) in self.counts.values_mut() {
            *down /= 2;
            *up = up.div_ceil(2);
        }
    }

    /// Checks the guarantees that hold for any stream.
    fn agrees<const N: usize>(&self, counted: &HotKeys<N>) -> Result<(), String> {
        let top: Vec<_> = counted.top().collect();
        let sum: u64 = top.iter().map(|hot| hot.requests_max).sum();
        if sum != counted.total() || !top.is_sorted_by(|a, b| a.requests_max >= b.requests_max) {
            return Err(format!(
                "{top:?} is not in order or not {}",
                counted.total()
            ));
        }
        for (key, (down, up)) in &self.counts {
            let hot = counted.requests(*key);
            if hot.requests_min > *down || hot.requests_max < *up {
                return Err(format!("{hot:?}, but there were {down} to {up}"));
            }
            let listed = top.iter().filter(|other| other.key == *key).count();
            if listed > 1 || listed == 0 && *up > counted.total() / N as u64 {
                return Err(format!("{key:?} with {up} is there {listed} times"));
            }
        }
        Ok(())
    }
}

/// Counts the stream with both, and fades after every `fade` requests.
fn count<const N: usize>(
    stream: impl IntoIterator<Item = Key>,
    fade: usize,
) -> Result<(HotKeys<N>, Exact), String> {
    let (mut counted, mut exact) = (HotKeys::new(), Exact::default());
    for (number, key) in (1..).zip(stream) {
        counted.count(key);
        exact.count(key);
        if number % fade == 0 {
            counted.fade();
            exact.fade();
        }
        if number % 97 == 0 {
            exact.agrees(&counted)?;
        }
    }
    exact.agrees(&counted)?;
    Ok((counted, exact))
}

/// A Zipf-like stream: `most` divided by a uniformly random number.
fn skewed(most: u64, requests: u64) -> impl Iterator<Item = Key> {
    (0..requests).map(move |number| Key::number(most / (hash::mix64(number) % most + 1)))
}

#[test]
fn the_hottest_keys_of_a_skewed_stream_are_found() {
    let (counted, exact) = count::<32>(skewed(10_000, 20_000), usize::MAX).unwrap();
    let mut expected: Vec<_> = exact.counts.iter().collect();
    expected.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let found: Vec<_> = counted.top().take(5).map(|hot| hot.key).collect();
    assert!(expected.iter().take(5).map(|(key, _)| **key).eq(found));
}

#[test]
fn bounds_hold_in_hostile_streams() {
    // Cycle through one more key than there are counters, so that every request takes one over.
    count::<8>((0..2_000).map(|number| Key::number(number % 9)), 300).unwrap();
    // No key repeats.
    count::<8>(keys(2_000), 1_000).unwrap();
    // A flood before the hot key, and between its requests.
    let late =
        keys(1_000).chain((0..2_000).map(|number| Key::number(number * (number % 3).min(1))));
    count::<8>(late, usize::MAX).unwrap();
    count::<1>(skewed(100, 1_000), 70).unwrap();
    count::<256>(skewed(100_000, 10_000), 3_000).unwrap();
}

/// All keys fall into one hash chain.
#[test]
fn keys_that_agree_in_half_of_their_hash_are_told_apart() {
    let alike = |key: Key| Key::new(key.hash() << 32 | 5);
    count::<16>(skewed(100, 3_000).map(alike), 500).unwrap();
}

#[test]
fn a_wrong_count_is_noticed() {
    let (counted, mut exact) = count::<8>(skewed(100, 1_000), usize::MAX).unwrap();
    let hottest = counted.top().next().unwrap();
    exact.counts.insert(
        hottest.key,
        (hottest.requests_max + 1, hottest.requests_max + 1),
    );
    assert!(exact.agrees(&counted).is_err());
}

proptest! {
    #[test]
    fn bounds_hold_in_any_stream(stream in prop::collection::vec(0..12_u64, 0..400), fade in 20..200_usize) {
        let stream = || stream.iter().map(|number| Key::number(*number));
        prop_assert_eq!(count::<1>(stream(), fade).err(), None);
        prop_assert_eq!(count::<5>(stream(), fade).err(), None);
        prop_assert_eq!(count::<12>(stream(), fade).err(), None);
    }
}

/// Counts are exact while there is a counter for every key.
#[test]
fn few_keys_are_counted_exactly() {
    let (counted, exact) =
        count::<12>((0..500).map(|number| Key::number(number % 11)), usize::MAX).unwrap();
    for hot in counted.top() {
        assert_eq!((hot.requests_min, hot.requests_max), exact.counts[&hot.key]);
    }
    assert_eq!(counted.requests(Key::number(99)).requests_max, 0);
}

/// Counts `all` requests, of which `hot` are for one key.
fn heated(hot: u64, all: u64) -> (HotKeys<8>, Key) {
    let mut counted = HotKeys::new();
    for number in 0..all {
        counted.count(Key::number(if number < hot { 0 } else { 1 + number % 7 }));
    }
    (counted, Key::number(0))
}

#[test]
fn width_follows_the_share_of_a_key() {
    // A fair share of ten nodes is 100 of 1,000 requests.
    for (hot, width) in [
        (0, 1),
        (100, 1),
        (101, 2),
        (200, 2),
        (201, 4),
        (401, 8),
        (801, 10),
        (1000, 10),
    ] {
        let (counted, key) = heated(hot, 1000);
        assert_eq!(counted.width(key, 10, 1), width, "{hot}");
    }
    assert_eq!(HotKeys::<8>::new().width(Key::number(0), 10, 7), 1);
    assert_eq!(heated(9, 9).0.width(Key::number(0), 0, usize::MAX), 1);
    assert_eq!(
        heated(9, 9).0.width(Key::number(0), usize::MAX, 1),
        usize::MAX
    );
}

/// A key whose share oscillates around a threshold does not gain and lose nodes each time.
#[test]
fn width_does_not_oscillate() {
    let mut width = 1;
    let mut seen = Vec::new();
    for hot in [190, 210, 190, 210, 110, 190, 100, 99, 51, 50, 51, 99] {
        let (counted, key) = heated(hot, 1000);
        width = counted.width(key, 10, width);
        seen.push(width);
    }
    assert_eq!(seen, [2, 4, 4, 4, 4, 4, 2, 2, 2, 1, 1, 1]);
}

#[test]
fn widening_keeps_the_nodes_that_served_a_key() {
    let nodes = Naive((0..12).collect());
    for key in keys(50) {
        let candidates = Candidates::new(&nodes, key, |node| [u32::from(node % 3)]);
        let (mut narrow, mut wide) = ([0; 4], [0; 8]);
        let (narrow, wide) = (
            candidates.preferred(&mut narrow),
            candidates.preferred(&mut wide),
        );
        assert!(wide.starts_with(narrow));
        for client in 0..200 {
            let (before, after) = (
                reader(narrow, client).unwrap(),
                reader(wide, client).unwrap(),
            );
            assert!(after == before || !narrow.contains(&after));
        }
    }
}

#[test]
fn readers_are_spread_evenly() {
    let nodes = [3_u16, 9, 27, 81];
    let mut counts = HashMap::new();
    // Only even numbers: a remainder would leave half of the nodes idle.
    for client in (0..8_000).step_by(2) {
        *counts.entry(reader(&nodes, client).unwrap()).or_insert(0) += 1;
    }
    assert!(
        nodes
            .iter()
            .all(|node| (900..1_100).contains(&counts[node])),
        "{counts:?}"
    );
    assert_eq!(reader::<u16>(&[], 1), None);
}

#[test]
fn newcomer_inherits_the_smallest_count_and_fading_rounds_outward() {
    let mut counted = HotKeys::<1>::default();
    let bounds = |counted: &HotKeys<1>| {
        [1, 2].map(|number| {
            let hot = counted.requests(Key::number(number));
            hot.requests_min..=hot.requests_max
        })
    };
    assert_eq!(counted.top().count(), 0);
    for number in [1, 1, 2, 2, 2, 2, 2] {
        counted.count(Key::number(number));
    }
    assert_eq!(bounds(&counted), [0..=7, 5..=7]);
    counted.fade();
    assert_eq!(bounds(&counted), [0..=4, 2..=4]);
}
