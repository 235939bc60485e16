//! A distributed cache that speaks the Redis protocol.
//!
//! The nodes share one map, each holding as much as its memory allows. Clients talk to any node as
//! to a single Redis. The ring of `hashring` assigns keys to the live nodes, and this crate adds
//! everything around it:
//!
//! ```text
//! client ── RESP ──▶ connection ─▶ command ─▶ node ─▶ operation ─▶ store ─▶ answer ── RESP ──▶ client
//!                                              │ ╲
//!                                   placement ─┘  link ── RESP ──▶ the owner of the key, and its copies
//! ```
//!
//! Some terms are used throughout:
//!
//! - The *owners* of a key are the nodes that hold a copy of it. The first owner orders all
//!   operations on the key.
//! - A *task* is the part of a client's request that concerns one key.
//! - A *sequence* is a task with all operations of a `MULTI` on one key.
//! - A *record* is a key's value or tombstone, with its version and expiry.
//! - A node's *view* is the set of members that it considers up, and the placement that follows.
//! - A *transfer* fetches ranges of the ring that a node has gained from their former owners.
//!
//! [`store`], [`operation`], [`sequence`], [`members`] and [`placement`] are sans-IO: they have no
//! sockets, and the caller passes the time. [`command`] reads the clock only to turn a time to live
//! into an expiry. [`demo`] starts nodes, kills some, and shows the effect on clients.

#![forbid(unsafe_code)]

use std::time::{SystemTime, UNIX_EPOCH};

pub mod answer;
mod batch_budget;
pub mod command;
pub mod connection;
pub mod demo;
pub mod info;
pub mod link;
pub mod members;
pub mod node;
pub mod operation;
pub mod placement;
pub mod ranges;
pub mod record;
pub mod sequence;
pub mod server;
pub mod store;
pub mod wire;

/// The wall clock time by which values expire. Nodes compare these times, so keep their clocks
/// synchronized.
pub fn now() -> record::Millis {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    let millis = since.map_or(0, |since| since.as_millis());
    u64::try_from(millis).unwrap_or(u64::MAX)
}
