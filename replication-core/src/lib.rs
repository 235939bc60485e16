#![no_std]
#![forbid(unsafe_code)]
#![deny(missing_docs)]
//! Copies that agree, now or later: quorum registers, CRDTs, reconciliation, chain replication and causal order.
//!
//! Nothing here reads a clock, sends, stores or waits. The time is an argument, and what is to be sent or stored is handed out, so that the
//! same code runs on a microcontroller, on a server and in a simulation. All memory is inside the values, or lent by the caller.
//!
//! Each module is a feature of the same name; none is on by default. The README of this crate says which one is for what.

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

pub use clocks::{Duration, Instant};
pub use quorum::{Member, MemberSet};

/// The README's program is a test.
#[cfg(all(doctest, feature = "crdt"))]
#[doc = include_str!("../README.md")]
pub struct Readme;
