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
//! | [`drivers`], [`paxos`] | simulation of `raft-driver` with your state machine, and of Paxos |
//! | [`search`] | bounded model checking |
//! | [`scenario`], [`draw`] | traces that can be replayed, shrunk and drawn |
//! | [`stage`] | a cluster in which only the caller injects faults |
//!
//! The README describes the command-line program.
//!
//! # Limits
//!
//! The crate needs `std` and has no features. It knows only Raft, Paxos and `raft-driver`; for
//! another protocol, use [`proof_kit`]. A simulated Raft cluster has at most seven hosts.
//! Corruption of a frame that a checksum misses is not simulated.

pub mod contract;
pub mod crash_points;
pub mod determinism;
pub mod draw;
pub mod drivers;
pub mod figures;
mod guide;
pub mod hostile;
pub mod model;
pub mod museum;
pub mod oracle;
pub mod paxos;
pub mod protocols;
pub mod raft_trace;
mod run;
pub mod scenario;
pub mod search;
pub mod stage;
pub mod topology;
pub mod world;

pub use proof_kit::{linear, pipe};

pub use oracle::{Bench, Oracle, Violation};
pub use run::{History, report, run, run_in};
pub use world::sabotage::Sabotage;
pub use world::{Options, World};

pub use {clocks, embedded_storage, node_io, proof_kit, quorum, raft_core, raft_driver};

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
