//! The cache exercise: a bounded cache and its eviction policy.

use core::fmt::Write as _;
use std::collections::VecDeque;

use proof_kit::Random;

use crate::{Verdict, shortest};

/// Keeps values for a while.
pub trait Cache {
    /// An empty cache with room for `capacity` values.
    fn new(capacity: usize) -> Self;

    /// Stores a value. If there is no room, the least recently used value is evicted.
    fn put(&mut self, key: u64, value: u64);

    /// The latest value, if it is still cached. This counts as a use.
    fn get(&mut self, key: u64) -> Option<u64>;
}

const CAPACITY: usize = 3;
const KEYS: u64 = 5;
const STEPS_MAX: usize = 20;

/// Tests many small caches.
///
/// # Errors
///
/// The shortest sequence of operations that gives a wrong answer.
pub fn check<C: Cache>() -> Verdict {
    shortest(1..=STEPS_MAX, complaint::<C>)?;
    Ok(format!(
        "Your cache is right: with room for {CAPACITY}, it kept what was used last in {STEPS_MAX} steps of every kind."
    ))
}

fn complaint<C: Cache>(len: usize, chance: &mut Random) -> Option<String> {
    let mut cache = C::new(CAPACITY);
    // The latest one stands first.
    let mut known: VecDeque<(u64, u64)> = VecDeque::new();
    let mut steps = String::new();
    for step in 0..len as u64 {
        let key = chance.below(KEYS);
        let old = known
            .iter()
            .position(|(it, _)| *it == key)
            .and_then(|place| known.remove(place));
        if chance.chance(500) {
            cache.put(key, step);
            _ = writeln!(steps, "  put({key}, {step})");
            known.push_front((key, step));
            known.truncate(CAPACITY);
            continue;
        }
        let (expected, found) = (old.map(|(_, value)| value), cache.get(key));
        _ = writeln!(steps, "  get({key}) gives {found:?}");
        if found != expected {
            return Some(format!(
                "  new({CAPACITY})\n{steps}\nIt should be {expected:?}{}.",
                reason(expected, found)
            ));
        }
        known.extend(old);
        known.rotate_right(usize::from(old.is_some()));
    }
    None
}

fn reason(expected: Option<u64>, found: Option<u64>) -> &'static str {
    match (expected, found) {
        (Some(_), None) => ": fewer others were used since than there is room for",
        (Some(_), Some(_)) => ", the latest value",
        (None, _) => {
            ": as many others as there is room for were used since, or it was never stored"
        }
    }
}
