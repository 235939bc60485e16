//! All integration tests of this crate, in one program.
#![cfg(not(quorate_loom))]

#[macro_use]
extern crate test_tiers;

mod breaker;
mod breaker_states;
mod bulkhead;
mod client;
mod deadline;
mod example;
mod extremes;
mod golden;
mod health;
mod invariants;
mod load;
mod parts;
mod rate;
mod retry;
#[cfg(feature = "serde")]
mod rules;
mod simulation;
mod steady;

use resilience_core::{Duration, Instant};

/// The instant `millis` milliseconds after zero.
pub(crate) const fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

/// A duration in milliseconds.
pub(crate) const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}
