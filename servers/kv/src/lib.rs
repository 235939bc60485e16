//! A replicated key-value server that speaks the Redis protocol.
//!
//! The nodes of a cluster replicate one key-value *map* with Raft (`raft-core`) or Multi-Paxos
//! (`paxos-core`). Clients connect as they would to a Redis Cluster. A write is acknowledged once a
//! majority has it on disk and it has been applied. A read at the leader sees every write that was
//! acknowledged before the read began. A write takes this path:
//!
//! ```text
//! client ─▶ resp::decode ─▶ command ─▶ operation ─▶ replicated log ─▶ store ─▶ answer ─▶ client
//! ```
//!
//! # Layers
//!
//! Each layer imports only from those above it in this table. A test checks that.
//!
//! | layer | contents |
//! |---|---|
//! | [`base`] | addresses, clocks, TLS, sockets and reply buffers |
//! | [`state`] | the replicated state machine: commands, log entries, the map and its replies |
//! | [`io`] | storage, peer transport, client sessions, publish/subscribe and scripts |
//! | [`replicate`] | the Raft and Multi-Paxos engines, bootstrap and joining |
//! | [`run`] | the event loop, client connections and shutdown |
//! | [`admin`] | status, backup, restore and disaster recovery |
//! | [`chaos`] | fault injection against real processes: `kv demo` and `kv storm` |
//!
//! The modules of the layers are also re-exported at the root: `kv::store` is [`state::store`].

#![forbid(unsafe_code)]

#[allow(clippy::disallowed_methods, reason = "no server runs this layer")]
pub mod admin;
pub mod base;
#[allow(clippy::disallowed_methods, reason = "no server runs this layer")]
pub mod chaos;
pub mod io;
pub mod replicate;
pub mod run;
pub mod state;

#[cfg(test)]
mod layers;

// These paths were published before the crate had layers. Code in this crate names the layer
// instead.
pub use admin::{backup, overview, recover, restore};
pub use base::{
    allocator, backlog, endpoint, files, glob, outbox, port, protection, protocol, stream,
    timestamp, tls, version, watch,
};
pub use chaos::{demo, fault_test};
pub use io::{access, clients, pubsub, script, session, settings, slots, storage, transport};
pub use replicate::{engine, info, metrics, paxos, replica, setup};
pub use run::{connection, http, node, server, shutdown};
pub use state::{answer, archive, command, operation, store, transaction};
