//! Jump hashing: no key moves between old nodes, and `Jump` matches the published code.

use std::num::NonZeroU32;

use hashring::{
    Key, Placement,
    jump::{Jump, JumpBack},
};
use proptest::prelude::*;

use crate::stats::{keys, loads, peak};

fn count(count: u32) -> NonZeroU32 {
    NonZeroU32::new(count).expect("there are nodes")
}

/// The published code, with floating point.
fn published(mut key: u64, buckets: u32) -> u32 {
    let (mut last, mut next) = (-1i64, 0i64);
    while next < i64::from(buckets) {
        last = next;
        key = key.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(1);
        next = ((last + 1) as f64 * ((1u64 << 31) as f64 / ((key >> 33) + 1) as f64)) as i64;
    }
    last as u32
}

/// The previous state of the published generator.
fn state_before(state: u64) -> u64 {
    let factor = 2_862_933_555_777_941_757u64;
    let inverse = (0..6).fold(factor, |inverse, _| {
        inverse.wrapping_mul(2u64.wrapping_sub(factor.wrapping_mul(inverse)))
    });
    state.wrapping_sub(1).wrapping_mul(inverse)
}

/// A key that jumps to `from - 1` first, and whose next jump divides by `divisor`.
fn key_that_divides(from: u64, divisor: u64) -> u64 {
    (0..1 << 33)
        .map(|free| state_before((divisor - 1) << 33 | free))
        .find(|first| (1 << 31) / ((first >> 33) + 1) == from - 1)
        .map(state_before)
        .expect("such a key exists")
}

/// The chi-squared statistic against equal shares, in standard deviations from its mean.
fn chi_squared_score<P: Placement>(placement: &P, keys: u64) -> f64 {
    let loads = loads(placement, keys);
    let freedom = loads.len() as f64 - 1.0;
    let mean = keys as f64 / loads.len() as f64;
    let sum: f64 = loads
        .values()
        .map(|load| (*load as f64 - mean).powi(2) / mean)
        .sum();
    (sum - freedom) / (2.0 * freedom).sqrt()
}

fn grows_without_other_moves<P: Placement<Node = u32>>(placement: impl Fn(u32) -> P, most: u32) {
    for key in keys(3_000) {
        let mut owner = 0;
        for nodes in 1..=most {
            let next = placement(nodes).owner(key);
            assert!(
                next == owner || next == nodes - 1,
                "{key:?} of {nodes}: {owner} to {next}"
            );
            owner = next;
        }
    }
}

#[slow]
#[test]
fn keys_move_only_to_the_new_shard() {
    grows_without_other_moves(|nodes| JumpBack::new(count(nodes)), 1_030);
    grows_without_other_moves(|nodes| Jump::new(count(nodes)), 300);
}

#[slow]
#[test]
fn shares_pass_a_chi_squared_test() {
    for nodes in [
        2, 3, 5, 7, 8, 9, 10, 12, 15, 16, 17, 31, 33, 48, 63, 100, 129, 1000,
    ] {
        let chi_squared_score = chi_squared_score(&JumpBack::new(count(nodes)), 400_000);
        assert!(
            chi_squared_score.abs() < 4.5,
            "{nodes} nodes: {chi_squared_score}"
        );
    }
    assert!(chi_squared_score(&Jump::new(count(10)), 400_000).abs() < 4.5);
}

#[slow]
#[test]
fn busiest_of_ten_is_within_one_percent_of_the_mean() {
    assert!(peak(&JumpBack::new(count(10)), 1_000_000) < 1.01);
    assert!(peak(&Jump::new(count(10)), 1_000_000) < 1.01);
}

/// `hash % count` would pass the test of balance, so check that it fails the test of movement.
#[test]
fn remainder_would_fail_the_test_of_moves() {
    let moved = keys(1_000).filter(|key| {
        let (before, after) = (key.hash() % 10, key.hash() % 11);
        before != after && after != 10
    });
    assert!(moved.count() > 500);
}

#[test]
fn last_numbers_are_reached_when_there_are_very_many() {
    for nodes in [1 << 31, u32::MAX] {
        let upper = keys(10_000)
            .filter(|key| JumpBack::new(count(nodes)).owner(*key) >= nodes / 2)
            .count();
        assert!((4_800..5_200).contains(&upper), "{upper} of {nodes}");
    }
}

/// Test vectors from ClickHouse and from the widely copied Go library.
#[test]
fn jump_gives_the_answers_that_others_publish() {
    for (key, nodes, owner) in [
        (1, 1, 0),
        (42, 57, 43),
        (256, 1024, 520),
        (0xdead_10cc, 1, 0),
        (0xdead_10cc, 666, 361),
        (16_045_690_984_833_335_023, 255, 237),
        (0, 60, 0),
        (1, 60, 55),
        (2, 60, 46),
    ] {
        assert_eq!(
            Jump::new(count(nodes)).owner(Key::new(key)),
            owner,
            "{key} of {nodes}"
        );
    }
}

#[slow]
#[test]
fn jump_is_the_published_program_for_millions_of_keys() {
    for nodes in [10, 1_000, 1_000_000, i32::MAX as u32, u32::MAX] {
        for key in keys(400_000) {
            assert_eq!(
                Jump::new(count(nodes)).owner(key),
                published(key.hash(), nodes)
            );
        }
    }
}

/// In floating point, `49 * (x / 49)` can be less than `x`, so exact division would give other
/// results.
#[slow]
#[test]
fn jump_rounds_as_floats_do() {
    let mut one_less = 0;
    for from in 2..400 {
        for power in [0, 9, 15, 20] {
            let key = key_that_divides(from, from << power);
            let owner = published(key, u32::MAX);
            assert_eq!(Jump::new(count(u32::MAX)).owner(Key::new(key)), owner);
            let next = published(key, (1 << (31 - power)) + 1);
            assert_eq!(
                Jump::new(count((1 << (31 - power)) + 1)).owner(Key::new(key)),
                next
            );
            one_less += u32::from(next == (1 << (31 - power)) - 1);
        }
    }
    assert!(one_less > 10, "a division of integers would do");
}

proptest! {
    #[test]
    fn jump_is_the_published_program(key: u64, nodes in 1..=u32::MAX) {
        prop_assert_eq!(Jump::new(count(nodes)).owner(Key::new(key)), published(key, nodes));
    }

    #[test]
    fn owner_is_one_of_the_nodes_and_stays_when_others_come(key: u64, nodes in 1..u32::MAX) {
        let before = JumpBack::new(count(nodes)).owner(Key::new(key));
        let after = JumpBack::new(count(nodes + 1)).owner(Key::new(key));
        prop_assert!(before < nodes);
        prop_assert!(after == before || after == nodes);
    }
}
