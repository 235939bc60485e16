//! Replication: the Raft and Multi-Paxos engines, and the interface that they share.
//!
//! [`replica`] is the interface. [`engine`] implements it with Raft and [`paxos`] with Multi-Paxos.
//! Each has a [`common::Common`] for the state that does not depend on the protocol.
//! [`info`] and [`metrics`] report the state of either. [`setup`] bootstraps a cluster, joins
//! one, and restores a node from its data directory.
//!
//! These modules share a few terms:
//!
//! - The *map* is the replicated state machine: all keys with their values.
//! - A *turn* is one call of `Replica::pump`, which does all the work that is due.
//! - The *journal* is the write-ahead log on disk. The *window* is the log's tail in memory.
//! - A *cut* compacts the window. The entries that it drops remain in the journal.

pub(crate) mod admit;
mod amnesia;
mod backups;
pub(crate) mod blocking;
pub mod common;
mod cuts;
mod decided;
pub mod engine;
pub mod founding;
pub(crate) mod gate;
mod handover;
pub(crate) mod health;
pub mod info;
mod log;
pub(crate) mod long;
pub mod metrics;
pub mod orders;
mod pacing;
pub mod paxos;
pub(crate) mod quota;
pub mod replica;
pub mod setup;
mod soundness;
pub mod timekeeping;
