//! Bounded model checking of Raft and Paxos: every reachable state of a small cluster.
//!
//! - The engine is that of [`proof_kit::search`].
//! - [`raft`]: the shipping code of `raft-core` as a space.
//! - [`paxos`]: that of `paxos-core`.

pub mod paxos;
pub mod raft;

pub(crate) use proof_kit::search::table;
pub use proof_kit::search::{explore, lasso, space};
