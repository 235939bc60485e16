//! Pauses that spread callers, and a budget that protects the service.

use proptest::prelude::*;
use resilience_core::Duration;
use resilience_core::retry::{Retries, Rules, Spent};

use crate::ms;

const RULES: Rules = Rules {
    wait_first: ms(1),
    wait_max: ms(6),
    ..Rules::DEFAULT
};

#[test]
fn pauses_cover_all_from_nothing_to_a_limit_that_doubles() {
    let mut retries = Retries::new(1);
    for (before, limit) in [(0, 1), (1, 2), (2, 4), (3, 6), (4, 6), (u8::MAX, 6)] {
        let mut parts = [0; 4];
        for _ in 0..4_000 {
            let pause = retries.pause(before, Duration::ZERO, &RULES).as_micros();
            assert!(pause <= limit * 1_000);
            parts[((pause * 4) / (limit * 1_000 + 1)) as usize] += 1;
        }
        assert!(
            parts.iter().all(|part| (800..1_200).contains(part)),
            "{parts:?}"
        );
    }
}

/// With a constant seed, as some libraries use without an OS, every device would retry at the same
/// moment.
#[test]
fn devices_with_seeds_of_their_own_are_not_in_step() {
    let pause = |seed| Retries::new(seed).pause(9, Duration::ZERO, &Rules::DEFAULT);
    let mut pauses: Vec<_> = (0..1_000).map(pause).collect();
    pauses.sort();
    pauses.dedup();
    assert!(pauses.len() > 990);
}

#[test]
fn retry_respects_the_minimum_delay() {
    let mut retries = Retries::new(1);
    let pauses: Vec<_> = (0..100).map(|_| retries.pause(0, ms(50), &RULES)).collect();
    assert!(pauses.iter().all(|pause| (ms(50)..=ms(51)).contains(pause)));
    assert!(pauses.iter().any(|pause| *pause != pauses[0]));
    assert_eq!(retries.pause(0, Duration::MAX, &RULES), Duration::MAX);
}

proptest! {
    /// The budget belongs to the client: however calls and failures are mixed, the load grows by a
    /// tenth.
    #[test]
    fn retries_are_a_part_of_the_calls(steps in prop::collection::vec(prop::bool::weighted(0.3), 0..2_000)) {
        let (mut client, mut calls, mut retries) = (Retries::new(1), 0, 0);
        for is_call in steps {
            if is_call {
                client.handle_call();
                calls += 1;
            } else {
                let before = client.clone();
                match client.spend(&RULES) {
                    Ok(()) => retries += 1,
                    Err(Spent) => prop_assert_eq!(&client, &before),
                }
            }
            prop_assert!(retries <= 10 + calls / 10);
        }
    }
}

#[test]
fn what_was_saved_is_bounded() {
    let mut retries = Retries::new(1);
    (0..100_000).for_each(|_| retries.handle_call());
    let spent = (0..100).filter(|_| retries.spend(&RULES).is_ok());
    assert_eq!(spent.count(), 10);
}

#[test]
fn a_budget_can_be_left_out_or_empty() {
    let free = Rules {
        calls_per_retry: 0,
        ..RULES
    };
    let none = Rules {
        saved_max: 0,
        ..RULES
    };
    let mut retries = Retries::new(1);
    assert!((0..1_000).all(|_| retries.spend(&free).is_ok()));
    assert_eq!(retries.spend(&none), Err(Spent));
    assert_eq!(size_of::<Retries>(), 16);
}
