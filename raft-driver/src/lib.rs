#![no_std]
#![forbid(unsafe_code)]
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
//! A complete Raft node for your own state machine, with the write-ahead log, snapshots, transport
//! and cluster membership included.
//!
//! It is part of Quorate and runs the consensus algorithm of [`raft_core`], on servers and on
//! microcontrollers. You implement [`State`]: apply a command, save the state, and load it.
//!
//! ```no_run
//! use raft_driver::{Entry, Outcome, Sink, Source, State};
//!
//! #[derive(Clone, Default)]
//! struct Counter(u64);
//!
//! impl State for Counter {
//!     type Answer = u64;
//!     fn apply(&mut self, _command: &Entry<'_>) -> u64 {
//!         self.0 += 1;
//!         self.0
//!     }
//!     fn save(&self, out: &mut Sink<'_>) {
//!         out.put(&self.0.to_le_bytes());
//!     }
//!     fn load(from: &mut Source<'_>) -> Option<Self> {
//!         from.array().map(u64::from_le_bytes).map(Counter)
//!     }
//! }
//!
//! # #[cfg(feature = "std")] {
//! // With the feature `std`. The other two processes pass the same list, and the ids 2 and 3.
//! let members = [(1, "127.0.0.1:7001"), (2, "127.0.0.1:7002"), (3, "127.0.0.1:7003")];
//! let node = raft_driver::tcp::start::<Counter>(1, &members, "node-1")?;
//!
//! if let Outcome::Done(count) = node.execute(b"increment") {
//!     println!("committed; the counter is {count}");
//! }
//! println!("a linearizable read: {:?}", node.read(|counter| counter.0));
//! # }
//! # Ok::<(), std::io::Error>(())
//! ```
//!
//! # Main types
//!
//! | To | Use |
//! |---|---|
//! | define the state machine and its snapshots | [`State`], [`Sink`], [`Source`] |
//! | start a server node, or add one to a cluster | [`tcp::start`], [`tcp::join`], or [`udp`] |
//! | use TLS, or listen at another address | [`tcp::Options`] |
//! | write, at any node | [`Member::execute`] or [`Member::submit`], which give an [`Outcome`] |
//! | read linearizably, at any node | [`Member::read`] |
//! | remove a member, transfer leadership, get the status | [`Member::operate`] |
//! | run a node in your own event loop, or in firmware | [`Node`], [`Origin`], [`Output`] |
//! | choose the storage | [`Disk`]: [`Files`], [`Flash`], [`Threaded`], or your own |
//!
//! A command that ends in [`Outcome::Unknown`] may or may not take effect. To retry it safely, keep
//! [client sessions](raft_core::session) in the state.
//!
//! # Features
//!
//! Without `std` the crate is `no_std` and does not allocate. It has no `unsafe` code.
//!
//! | Feature | Default | Adds |
//! |---|---|---|
//! | `std` | no | [`tcp`], [`udp`], [`Member`], [`Files`], [`Threaded`], and the default features |
//! | `tls` | no | mutual TLS for [`tcp`], and `std` |
//! | `flash` | no | [`Flash`], storage on NOR flash |
//! | `admission` | yes | bootstrap from [seed nodes](Origin::Seeds), and adding members automatically |
//! | `reads`, `quiet`, `witnesses` | yes | the features of [`raft_core`] with these names |
//! | `serde` | no | `Serialize` and `Deserialize` for plain data types |
//! | `defmt` | no | `defmt::Format`, for logging on embedded targets |
//!
//! # Limits
//!
//! - Without TLS, which only [`tcp`] has, peers prove nothing, so use a private network. [`tcp`] and
//!   [`udp`] have fixed timeouts, at most 7 members, and commands of up to 64,000 and 1,300 bytes.
//! - The state lives in memory, and every snapshot writes all of it. With tens of megabytes of
//!   state and steady writes, a new member may not catch up until the writes pause.
//! - [`State::apply`] runs on the Raft thread, so a slow command delays heartbeats.
//! - [`Member`] has no metrics or events. It logs warnings and its failure through `tracing`.
//!
//! The README describes membership changes, and lists the limits that matter in operation.

#[cfg(feature = "std")]
extern crate std;

#[cfg(feature = "admission")]
mod admission;
#[cfg(not(feature = "admission"))]
#[path = "admission/no_admission.rs"]
mod admission;
#[cfg(feature = "std")]
mod book;
mod clients;
#[cfg(feature = "std")]
mod data;
mod disk;
#[cfg(feature = "std")]
pub mod files;
#[cfg(feature = "flash")]
mod flash;
mod letter;
#[cfg(feature = "std")]
mod member;
#[cfg(feature = "std")]
mod network;
mod node;
mod output;
#[cfg(feature = "std")]
pub mod server;
mod state;
#[cfg(feature = "std")]
pub mod tcp;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(feature = "std")]
mod threaded;
#[cfg(feature = "std")]
pub mod udp;

pub use clients::Place;
pub use disk::{Disk, Part, ReadBack, Stored, load, save};
#[cfg(feature = "flash")]
pub use flash::Flash;
pub use node::{Forwarding, Node, Origin};
pub use output::{Failure, Notice, Outcome, Output, Why};
pub use state::{Sink, Source, State};
#[cfg(feature = "std")]
pub use {
    files::Files,
    member::{Machine, Member},
    threaded::Threaded,
};

// What the types above are made of, so that users need no other dependency.
pub use clocks::{Duration, Instant};
pub use quorum::NodeId;
pub use raft_core::{
    Change, Config, ConfigBuilder, Entry, EntryId, EntryKind, Event, GroupId, Identity,
    Incarnation, LogIndex, Raft, Ready, Role, Seat, Snapshot, Standing, Status, Term, error,
    session,
};

pub use {clocks, quorum, raft_core};
#[cfg(feature = "flash")]
pub use {embedded_storage, flashlog};
#[cfg(feature = "std")]
pub use {node_io, serde};

/// The examples of the README run as doctests.
#[cfg(all(doctest, feature = "std"))]
#[doc = include_str!("../README.md")]
struct Readme;
