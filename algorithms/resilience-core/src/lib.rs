#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![deny(missing_docs)]
#![cfg_attr(
    not(test),
    deny(
        clippy::allow_attributes_without_reason,
        clippy::cast_possible_truncation,
        clippy::cast_possible_wrap,
        clippy::cast_sign_loss,
        clippy::expect_used,
        clippy::float_arithmetic,
        clippy::indexing_slicing,
        clippy::panic,
        clippy::string_slice,
        clippy::todo,
        clippy::unimplemented,
        clippy::unreachable,
        clippy::unwrap_used
    )
)]
//! Circuit breaker, retries with backoff and a budget, rate limiter, bulkhead, deadlines and health
//! checks, as sans-IO state machines.
//!
//! Part of Quorate. The caller passes the time in; nothing here sleeps or sends. The crate is
//! `no_std` and needs neither an allocator nor a runtime.
//!
//! ```
//! use resilience_core::breaker::{Breaker, Open, Rules};
//! use resilience_core::Instant;
//!
//! const RULES: Rules = Rules { failures: 2, ..Rules::DEFAULT };
//! let (mut breaker, now) = (Breaker::new(), Instant::ZERO);
//! for _ in 0..2 {
//!     let permit = breaker.admit(now, &RULES)?;
//!     breaker.handle_failure(now, permit, &RULES);
//! }
//! assert!(breaker.admit(now, &RULES).is_err()); // The circuit is open.
//! # Ok::<(), Open>(())
//! ```
//!
//! # Main types
//!
//! [`Client`] combines the first five for calls to one service. Each also works alone.
//!
//! - [`Deadline`]: a timeout that is propagated along a chain of calls.
//! - [`Bulkhead`]: a concurrency limit.
//! - [`Breaker`]: a circuit breaker.
//! - [`Rate`] and [`Bucket`]: a token-bucket rate limiter.
//! - [`Retries`]: exponential backoff with jitter and a retry budget.
//! - [`health::Check`] and [`health::Liveness`]: readiness and liveness.
//! - [`SteadyClock`]: the time for those that are used alone; it recovers from a wrong reading.
//!
//! # Features
//!
//! None is on by default.
//!
//! - `atomic`: the module `atomic`, with a breaker, a bucket and a steady clock that threads and
//!   interrupt handlers can share.
//! - `serde`: `Serialize` and `Deserialize`.
//! - `defmt`: `defmt::Format`, for logging on microcontrollers.
//!
//! # Limits
//!
//! Retry only idempotent requests. A bucket, a breaker, a bulkhead or a liveness check that is used
//! alone recovers from a wrong clock only if its time comes from a [`SteadyClock`]. The README has
//! the full list.

/// The examples of the README run as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

mod word;

pub mod breaker;
pub mod bulkhead;
mod deadline;
pub mod health;
pub mod rate;
pub mod retry;
pub mod steady;

pub mod client;

#[cfg(feature = "atomic")]
pub mod atomic;

pub use clocks;
pub use clocks::{Duration, Instant};

pub use breaker::Breaker;
pub use bulkhead::Bulkhead;
pub use client::Client;
pub use deadline::Deadline;
pub use rate::{Bucket, Rate};
pub use retry::Retries;
pub use steady::SteadyClock;
