#![forbid(unsafe_code)]
#![cfg_attr(docsrs, feature(doc_cfg))]
//! Deterministic simulation testing and bounded model checking for your own sans-IO protocol.
//!
//! The kit drops, duplicates and delays packets, crashes nodes in the middle of a write, cuts links
//! and lets clocks drift. It reports the seed that violates an invariant, shrinks the run to a
//! short counterexample, and draws it.
//!
//! # Terms
//!
//! You implement [`Process`] for your node, and [`Judge`] for your invariants.
//!
//! | name | what it is |
//! |---|---|
//! | [`Process`] | One node. It handles each [`Input`], and sends and stores through [`Out`]. |
//! | [`Process::Plan`] | The configuration of the cluster. |
//! | [`Process::Wish`] | A client request. |
//! | [`Process::Fact`] | An observation that a node reports to the checker, with [`Out::tell`]. |
//! | [`Seat`] | The context in which a node starts, such as its disk and the time. |
//! | [`Print`] | A fingerprint of a state, by which the model checker recognises equal states. |
//! | [`Law`] | An invariant. It names a [`Fault`] that must violate it, to test the check itself. |
//! | [`Judge`] | An invariant checker, which sees every [`Event`]. |
//! | [`Group`] | The checker's view of the cluster. |
//! | [`Court`] | The place where a checker asserts its invariants. |
//! | [`Breach`] | A violation of an invariant. |
//! | [`World`] | A simulated cluster. |
//! | [`Decision`] | One step of that cluster, such as a delivery or a crash. |
//! | [`Story`] | A trace of such steps, which can be replayed, shrunk and drawn. |
//!
//! # Example
//!
//! Here the kit catches a node that hands out an id before the id is durable:
//!
//! ```
//! use proof_kit::*;
//!
//! #[derive(Clone)]
//! struct Ids { last: u64, due: Instant }
//!
//! impl Process for Ids {
//!     type Plan = ();
//!     type Wish = ();
//!     type Fact = u64;
//!     fn plan(_: &mut Random) -> (usize, ()) { (1, ()) } // one node
//!     fn start(seat: Seat<'_, ()>) -> Self {
//!         Ids { last: seat.disk.last(0).unwrap_or(0), due: seat.now }
//!     }
//!     fn handle(&mut self, now: Instant, _: Input<'_, ()>, out: &mut Out<u64>) {
//!         if now >= self.due {
//!             self.due = now.saturating_add(Duration::from_millis(100));
//!             self.last += 1;
//!             out.store(0, &self.last);
//!             out.tell(self.last); // the bug: it should wait for `Input::Written`
//!         }
//!     }
//!     fn poll_timeout(&self) -> Option<Instant> { Some(self.due) }
//!     fn print(&self, print: &mut Print<'_>) { print.value(&self.last); print.time(self.due); }
//!     fn words(_: &[u8]) -> String { String::new() }
//! }
//!
//! #[derive(Clone, Default)]
//! struct Rising(u64);
//!
//! impl Judge<Ids> for Rising {
//!     fn laws() -> Vec<Law> { vec![law("rising", "Ids increase", Fault::Forgets)] }
//!     fn look(&mut self, _: &Group<'_, Ids>, event: &Event<'_, Ids>, court: &mut Court) {
//!         if let Event::Told(_, id) = event {
//!             court.must("rising", **id > self.0, || format!("{id} again"));
//!             self.0 = **id;
//!         }
//!     }
//!     fn print(&self, print: &mut Print<'_>) { print.value(&self.0); }
//! }
//!
//! let fails = |seed| storm::run::<Ids, Rising>(seed, Default::default()).breach;
//! assert!((1..100).find_map(fails).unwrap().to_string().starts_with("rising"));
//! ```
//!
//! # Checks
//!
//! | module or function | what it does |
//! |---|---|
//! | [`prove()`] | Provides a command line with all the checks. |
//! | [`run()`] | Runs one check, which a [`Word`] (a subcommand) names. |
//! | [`storm`] | Simulates a cluster, and injects random faults. |
//! | [`restarts`] | Adds immediate restarts, pauses and partitions to that simulation. |
//! | [`hazard`] | Checks how a protocol copes with lost or hung disks, reused ids and the like. |
//! | [`determinism`] | Checks that a seed gives the same run twice. |
//! | [`search`] | Model-checks a small cluster, within [`Bounds`](search::small::Bounds). |
//! | [`linear`] | Checks that a history of operations is linearizable. |
//! | [`clients`] | Generates client requests, and checks their history with `linear`. |
//!
//! # Limits
//!
//! The crate needs `std` and has no features. A simulation has up to 64 nodes; the model checker
//! has up to 5, and 1,024 distinct packets. It treats nodes with the same [`Process::print`] as
//! equal. Records are written atomically, and a run has at most one hazard.
//! A check that passes is evidence, not proof. The README lists more limits.

pub mod clients;
pub mod clock;
pub mod crash;
pub mod decision;
pub mod determinism;
mod disk;
pub mod draw;
mod fault_profile;
mod fingerprint;
pub mod forks;
pub mod graphs;
mod group;
pub mod hazard;
mod host;
pub mod hostile;
mod injection;
pub mod law;
pub mod linear;
mod packets;
mod panics;
pub mod pipe;
mod process;
mod prove;
mod queue;
pub mod random;
mod recovery;
pub mod restarts;
pub mod search;
mod shrink;
pub mod storm;
pub mod story;
pub mod tell;
mod world;

pub use clocks::{Duration, Instant};
pub use decision::{Decision, Members, Which};
pub use disk::{Disk, Fate};
pub use fingerprint::Print;
pub use group::{Event, Group};
pub use hazard::{Hazard, Response};
pub use host::Driver;
pub use injection::Injection;
pub use law::{Breach, Court, Fault, Judge, Law, law, laws, own_law};
pub use process::{Input, Out, Process, Seat};
pub use prove::{Format, Seeds, SmallWorld, Word, noticed, prove, run};
pub use random::Random;
pub use story::Story;
pub use world::World;
pub use {clap, clocks, serde};

use serde::{Serialize, de::DeserializeOwned};

/// Serialises a value with postcard, for a packet or a record. [`read()`] decodes it.
pub fn write(value: &impl Serialize) -> Vec<u8> {
    postcard::to_vec(value).expect("a value that postcard can write")
}

/// Decodes the bytes from [`write()`], [`Out::say`] or [`Out::store`]. Returns `None` for invalid
/// or trailing bytes.
pub fn read<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes_exact(bytes).ok()
}

/// Describes a packet by the `Debug` form of its value. This implements [`Process::words`] for
/// nodes whose packets are all values of type `T`.
pub fn words<T: DeserializeOwned + std::fmt::Debug>(packet: &[u8]) -> String {
    read::<T>(packet).map_or_else(|| "nonsense".into(), |value| format!("{value:?}"))
}

/// The README's examples are tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
