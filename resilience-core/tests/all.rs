//! All tests of this crate that need no private parts, in one program.
#![cfg(not(loom))]

mod breaker;
mod breaker_states;
mod bulkhead;
mod client;
mod deadline;
mod example;
mod golden;
mod health;
mod laws;
mod load;
mod parts;
mod rate;
mod retry;
#[cfg(feature = "serde")]
mod rules;
mod steady;
mod storm;

use resilience_core::{Duration, Instant};

/// So many milliseconds after the beginning.
pub(crate) const fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

/// So many milliseconds.
pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
