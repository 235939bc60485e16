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
//! Failure detectors and gossip membership as sans-IO state machines: SWIM with Lifeguard, phi
//! accrual, and heartbeats with a stated quality of service.
//!
//! Part of Quorate. The caller passes the time in and gets frames and the next deadline back. The
//! crate is `no_std`, with no allocator and no floats.
//!
//! ```
//! use membership_core::phi::{Config, Monitor, Phi};
//! use membership_core::{Duration, Instant};
//!
//! let second = |second: u64| Instant::from_micros(second * 1_000_000);
//! let mut monitor = Monitor::new(second(0), Config::new(Duration::from_secs(1)));
//! for now in 1..=10 {
//!     monitor.handle_heartbeat(second(now));
//! }
//! assert!(monitor.phi(second(11)) < Phi::new(8));
//! assert!(monitor.phi(second(20)) >= Phi::new(8)); // Ten seconds without a heartbeat.
//! ```
//!
//! # Main types
//!
//! - [`Swim`] is one member of a group in which every member learns which others are up.
//! - [`phi::Monitor`] gives a suspicion level for one sender on a network that you do not know.
//! - [`heartbeat::Monitor`] gives a deadline for one sender. Its [`heartbeat::Schedule`] is
//!   computed from the detection time and the false-positive rate that you need.
//! - [`Awake`] keeps a pause of the local process from being blamed on its peers.
//!
//! # Features
//!
//! None is on by default.
//!
//! - `serde`: `Serialize` and `Deserialize`.
//! - `defmt`: `defmt::Format`, for logging on microcontrollers.
//!
//! # Limits
//!
//! Frames are neither encrypted nor authenticated. The member table has a fixed capacity. A frame
//! buffer below [`Swim::GOSSIP_FRAME_MIN`] has no room for gossip, so news spreads slowly. Above 8,
//! Φ understates the false-positive rate. The README has the full list.

/// The examples of the README run as doctests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

mod awake;
pub mod heartbeat;
pub mod phi;
pub mod swim;

pub use awake::Awake;
pub use clocks;
pub use clocks::{Canonical, Duration, Instant};
pub use swim::Swim;
