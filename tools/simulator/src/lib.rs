#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
//! Deterministic simulation testing and bounded model checking of [`raft_core`], [`paxos_core`] and
//! [`raft_driver`], and crash-consistency tests for your own Raft storage.
//!
//! The simulated network drops, duplicates, reorders and partitions. Disks lose and tear writes,
//! clocks drift and jump, and hosts crash. Oracles (invariant checkers) run after every step.
//!
//! ```
//! use simulator::{Bench, Options, Oracle, Sabotage, run};
//!
//! // One simulation run. The same seed gives the same events on every machine.
//! let history = run(7, Options::default());
//! assert_eq!(history.violation, None);
//!
//! // Inject a driver that reports writes before they are durable, and enable only one oracle.
//! let caught = (1..100).find_map(|seed| {
//!     let bench = Bench::only(Oracle::QuorumDurability);
//!     let sabotage = Sabotage::ReportsEarly;
//!     run(seed, Options { bench, sabotage, ..Options::default() }).violation
//! });
//! assert_eq!(caught.unwrap().oracle, Oracle::QuorumDurability);
//! ```
//!
//! # Main types and modules
//!
//! | name | what it is |
//! |---|---|
//! | [`run()`], [`Options`], [`History`] | one simulation run of Raft, and its result |
//! | [`World`] | the simulated cluster |
//! | [`Oracle`], [`Bench`], [`Violation`] | an invariant, the set of enabled ones, a failure |
//! | [`Sabotage`] | a fault injected into the harness, which an oracle must detect |
//! | [`contract`] | tests for your own driver, storage and state machine |
//! | [`drivers`] | simulation of `raft-driver` with your state machine |
//! | [`scenario`], [`draw`] | traces that can be replayed, shrunk and drawn |
//! | [`stage`] | a cluster in which only the caller injects faults |
//!
//! The command-line program also simulates Paxos and runs the model checker; see the README.
//!
//! # Limits
//!
//! The crate needs `std` and has no features. It knows only Raft, Paxos and `raft-driver`; for
//! another protocol, use [`proof_kit`]. A simulated Raft cluster has at most seven hosts.
//! Corruption of a frame that a checksum misses is not simulated.

pub mod contract;
pub mod draw;
pub mod drivers;
mod guide;
mod model;
mod oracle;
mod run;
pub mod scenario;
pub mod stage;
pub mod world;

// Only this crate's program, its tests and the benchmarks use these modules.
#[doc(hidden)]
pub mod crash_points;
#[doc(hidden)]
pub mod determinism;
#[doc(hidden)]
pub mod figures;
#[doc(hidden)]
pub mod hostile;
#[doc(hidden)]
pub mod museum;
#[doc(hidden)]
pub mod paxos;
#[doc(hidden)]
pub mod protocols;
#[doc(hidden)]
pub mod raft_trace;
#[doc(hidden)]
pub mod search;
#[doc(hidden)]
pub mod topology;

pub use proof_kit::{linear, pipe};

#[doc(hidden)]
pub use oracle::Judged;
pub use oracle::{Bench, Finding, Oracle, Violation};
pub use run::{History, report, run, run_in};
pub use world::sabotage::Sabotage;
pub use world::{Options, World};

pub use {clocks, embedded_storage, node_io, proof_kit, quorum, raft_core, raft_driver};

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
