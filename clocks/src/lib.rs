#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(all(
        feature = "version",
        feature = "itc",
        feature = "sync",
        feature = "atomic",
        feature = "trace"
    )),
    allow(
        rustdoc::broken_intra_doc_links,
        reason = "this page links to optional modules"
    )
)]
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
//! Logical and physical clocks for distributed systems: Lamport clocks, hybrid logical clocks
//! (HLC), vector clocks, version vectors, interval tree clocks, TrueTime-style intervals and NTP.
//!
//! Part of Quorate. The crate is sans-IO: the caller passes the time in and gets back what to send
//! or store. It is `no_std`, with no allocator and no floats, and every value that is sent has one
//! encoding, [`Canonical`].
//!
//! ```
//! # #[cfg(feature = "vector")] {
//! use clocks::{Causality, vector::Dense};
//!
//! // Vector clocks of two processes (feature `vector`).
//! let (mut a, mut b) = (Dense::<2>::new(), Dense::<2>::new());
//! a.tick(0)?;
//! b.tick(1)?;
//! assert_eq!(a.causality(&b), Causality::Concurrent);
//!
//! // Process 1 receives a message from process 0.
//! b.observe(1, &a)?;
//! assert_eq!(a.causality(&b), Causality::Before);
//! # }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Main types
//!
//! | you need | use |
//! |---|---|
//! | a total order that respects causality | [`lamport::Clock`] |
//! | the same, close to wall time (HLC) | [`hybrid::Hlc`], [`hybrid::Persisted`] |
//! | to decide happens-before | [`vector::Dense`], [`vector::Sparse`], [`itc::Stamp`] |
//! | conflict detection between replicas | [`version::VersionVector`], [`version::Siblings`] |
//! | an uncertainty interval and commit wait | [`bounded::Clock`] |
//! | an NTP client | [`sync::synchroniser::Synchroniser`] |
//! | a clock shared by threads and interrupts | [`atomic::AtomicHlc`], [`atomic::AtomicLamport`] |
//! | space-time diagrams | [`trace::Recorder`] |
//! | monotonic time and wall time | [`Instant`], [`Duration`], [`WallTime`] |
//! | timers, jitter, a wrapping hardware counter | [`TimerTable`], [`Jitter`], [`Tick32`] |
//! | recovery from a wrong clock reading | [`Latest`] |
//!
//! # Features
//!
//! - `lamport`, `hybrid`, `vector`, `version`, `itc`, `bounded`, `sync`: the module of that name.
//!   Only these are on by default.
//! - `atomic`, `trace`: the module of that name.
//! - `std`: `From<SystemTime>` for [`WallTime`].
//! - `serde`: `Serialize` and `Deserialize`.
//! - `defmt`: `defmt::Format`, for logging on microcontrollers.
//!
//! # Limits
//!
//! Timestamps and NTP packets are not authenticated. A replica that is wiped or restored from a
//! backup must take a new id. A timestamp that was issued from a clock reading far in the future
//! cannot be taken back, so check wall times with the jump detector, [`hybrid::Watch`]. The README
//! has the details.

#[cfg(feature = "std")]
extern crate std; // style: only the conversion of a `SystemTime` uses it

#[cfg(all(feature = "serde", any(feature = "vector", feature = "sync")))]
mod array;
mod canonical;
mod causality;
#[cfg(any(feature = "vector", feature = "version"))]
#[cfg_attr(
    not(all(feature = "vector", feature = "version")),
    allow(
        dead_code,
        reason = "each of the two modules uses methods that the other does not"
    )
)]
mod counters;
mod duration;
mod instant;
mod jitter;
mod latest;
#[cfg(feature = "bounded")]
mod offset;
mod tick;
mod timer;
mod wall;

#[cfg(feature = "atomic")]
pub mod atomic;
#[cfg(feature = "bounded")]
pub mod bounded;
#[cfg(feature = "hybrid")]
pub mod hybrid;
#[cfg(feature = "itc")]
pub mod itc;
#[cfg(feature = "lamport")]
pub mod lamport;
#[cfg(feature = "sync")]
pub mod sync;
#[cfg(feature = "trace")]
pub mod trace;
#[cfg(feature = "vector")]
pub mod vector;
#[cfg(feature = "version")]
pub mod version;

pub use canonical::{BufferTooSmall, Canonical, DecodeError};
pub use causality::Causality;
pub use duration::Duration;
pub use instant::Instant;
pub use jitter::Jitter;
pub use latest::{Latest, Reading};
#[cfg(feature = "bounded")]
pub use offset::{Estimate, Offset};
#[cfg(feature = "serde")]
pub use serde;
pub use tick::Tick32;
pub use timer::{TimerKey, TimerTable};
pub use wall::WallTime;

/// Runs the README's examples as doctests.
#[cfg(all(doctest, feature = "hybrid", feature = "std", feature = "vector"))]
#[doc = include_str!("../README.md")]
pub struct Readme;
