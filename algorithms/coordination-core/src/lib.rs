#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(all(
        feature = "lock",
        feature = "paxos",
        feature = "saga",
        feature = "election",
        feature = "deadlock"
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
//! Distributed locks with leases and fencing tokens, leader election, two-phase commit, Paxos
//! Commit, sagas and deadlock detection, as sans-IO state machines.
//!
//! Part of Quorate. The caller passes the time in and gets messages and records back. The crate is
//! `no_std`, with no allocator and no floats.
//!
//! ```
//! # #[cfg(feature = "lock")] {
//! use coordination_core::lock::{Mode, Owner, Stamp, Standing, Table};
//! use coordination_core::{Duration, Instant};
//!
//! // Each replica applies the same commands from a replicated log (feature `lock`).
//! let mut table = Table::<&str, 8>::new();
//! table.handle_time(Stamp { term: 1, at: Instant::ZERO });
//! let lease = Duration::from_secs(10);
//! let first = table.acquire("file", Owner(1), Mode::Exclusive, lease)?;
//! let second = table.acquire("file", Owner(2), Mode::Exclusive, lease)?;
//! core::assert_matches!(first, Standing::Granted(_));
//! assert_eq!(second, Standing::Waits);
//! # }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Main types
//!
//! | you need | use |
//! |---|---|
//! | a lock, a semaphore or leader election on a log | [`lock::Table`], [`lock::Stamper`], [`lock::Lease`] |
//! | to reject writers that have lost their lock | [`fence::Fence`], [`fence::Token`] |
//! | leader election without a log | [`election::Bully`], [`election::Ring`] |
//! | two-phase commit (2PC) | [`commit::Coordinator`], [`commit::ResourceManager`] |
//! | non-blocking atomic commit | [`commit::paxos::Coordinator`] |
//! | a saga | [`saga::Orchestrator`], [`saga::choreography::Station`], [`saga::Barrier`] |
//! | deadlock prevention or detection | [`deadlock::wait_die`], [`deadlock::Detector`] |
//!
//! # Features
//!
//! None is on by default.
//!
//! - `lock`, `fence`, `election`, `commit`, `saga`, `deadlock`: the module of that name.
//! - `paxos`: [`commit::paxos`].
//! - `serde`: `Serialize` and `Deserialize`.
//! - `defmt`: `defmt::Format`, for logging on microcontrollers.
//!
//! # Limits
//!
//! - [`commit::Presumption::Commit`] needs [`commit::ResourceManager`]s. With a plain
//!   [`commit::Participant`], the caller must refuse late work, or it can commit alone.
//! - A lock protects a resource only together with a fence. Only the leader of the log may stamp a
//!   lock command.
//! - Three-phase commit and both elections are unsafe under a network partition.
//!
//! The README has the full list.

#[cfg(feature = "commit")]
pub mod commit;
#[cfg(any(feature = "deadlock", feature = "election", feature = "saga"))]
mod countdown;
#[cfg(feature = "deadlock")]
pub mod deadlock;
#[cfg(feature = "election")]
pub mod election;
#[cfg(feature = "fence")]
pub mod fence;
#[cfg(feature = "lock")]
pub mod lock;
#[cfg(feature = "saga")]
pub mod saga;

pub use clocks::{Duration, Instant};
#[cfg(any(feature = "commit", feature = "deadlock", feature = "election"))]
pub use quorum::{Member, MemberSet};

pub use clocks;
#[cfg(feature = "deadlock")]
pub use heapless;
#[cfg(feature = "paxos")]
pub use paxos_core;
#[cfg(any(feature = "commit", feature = "deadlock", feature = "election"))]
pub use quorum;

/// The README's program is a test.
#[cfg(all(doctest, feature = "lock"))]
#[doc = include_str!("../README.md")]
pub struct Readme;
