//! Bounded model checking of Raft and Paxos: every reachable state of a small cluster.
//!
//! - [`proof_kit::search`] is the engine.
//! - [`raft`] defines the state space of `raft-core`.
//! - [`paxos`] defines that of `paxos-core`.

pub mod paxos;
pub mod raft;

pub(crate) use proof_kit::search::table;
pub use proof_kit::search::{explore, lasso, space};
