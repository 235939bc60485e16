#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(all(
        feature = "crdt",
        feature = "reconcile",
        feature = "quorum_register",
        feature = "chain",
        feature = "causal"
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
//! Replication without a consensus log, as sans-IO state machines: CRDTs, anti-entropy, quorum
//! registers (ABD and Dynamo-style), chain replication and causal broadcast.
//!
//! Part of Quorate. The caller passes the time in and gets messages and records back. The crate is
//! `no_std` and needs no allocator.
//!
//! ```
//! # #[cfg(feature = "crdt")] {
//! use replication_core::Member;
//! use replication_core::crdt::{Counter, Crdt};
//!
//! // Two replicas update a PN-Counter concurrently, then merge (feature `crdt`).
//! let (mut a, mut b) = (Counter::<2>::new(), Counter::<2>::new());
//! a.add(Member::FIRST, 5)?;
//! b.add(Member::new(1).unwrap(), -2)?;
//! a.join(&b);
//! assert_eq!(a.value(), 3);
//! # }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Main types
//!
//! | you need | use |
//! |---|---|
//! | writes at any replica, merged automatically | [`crdt::Crdt`] and the types in [`crdt`] |
//! | anti-entropy between two stores | [`reconcile::Session`], [`reconcile::Tree`] |
//! | a linearizable register (ABD) | [`quorum_register::Client`], [`quorum_register::Replica`] |
//! | sloppy quorums and hinted handoff | [`quorum_register::sloppy`] |
//! | chain replication (CRAQ) | [`chain::Node`], [`chain::View`] |
//! | causal delivery and session guarantees | [`causal::Broadcast`], [`causal::Session`] |
//!
//! # Features
//!
//! None is on by default.
//!
//! - `crdt`, `reconcile`, `quorum_register`, `chain`, `causal`: the module of that name.
//! - `serde`: `Serialize` and `Deserialize`.
//! - `defmt`: `defmt::Format`, for logging on microcontrollers.
//!
//! # Limits
//!
//! - Memory is fixed, with at most 64 replicas, and peers are trusted.
//! - Lost or rolled-back storage is noticed only when a peer has the evidence. Give such a CRDT,
//!   register or broadcast member a new index. Start such a chain member with
//!   [`chain::Node::join`].
//! - After a clock reading far in the future, timers resume with the second correct reading
//!   ([`clocks::Latest`]). Call `handle_timeout` whenever you wake, so that the state machine gets
//!   those readings.
//!
//! The README has the full list.

#[cfg(feature = "causal")]
pub mod causal;
#[cfg(feature = "chain")]
pub mod chain;
#[cfg(feature = "crdt")]
pub mod crdt;
#[cfg(feature = "quorum_register")]
pub mod quorum_register;
#[cfg(feature = "reconcile")]
pub mod reconcile;
#[cfg(any(
    feature = "causal",
    feature = "chain",
    feature = "quorum_register",
    feature = "reconcile"
))]
mod timer;

pub use clocks::{Duration, Instant};
pub use quorum::{Member, MemberSet};
pub use {clocks, quorum};

/// The README's program is a test.
#[cfg(all(doctest, feature = "crdt"))]
#[doc = include_str!("../README.md")]
pub struct Readme;
