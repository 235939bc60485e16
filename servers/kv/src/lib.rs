//! A replicated key-value server that speaks the Redis protocol.
//!
//! Three or more of these processes hold one map between them. Clients talk to any of them as to a Redis
//! Cluster; a write is acknowledged once a majority has it on disk and it has been applied; a read sees
//! every write acknowledged before it began. The processes agree through `raft-core` or `paxos-core`, and what this
//! crate adds is everything around it:
//!
//! ```text
//! client ── RESP ──▶ resp::decode ─▶ command ─▶ operation ──▶ the log ──▶ store ─▶ answer ── RESP ──▶ client
//!                                       └── session, slots: answered from what this node knows
//! ```
//!
//! The modules along that line are pure: bytes in, bytes out, no clock and no socket. [`demo`] is a client
//! that streams writes at such a group while it kills its leaders, and checks that nothing was lost; [`storm`] are clients that do
//! everything else while the group suffers whatever may happen, and holds all answers against each other.
//!
//! # Levels
//!
//! A file counts as one with those in the folder of its name. None uses what stands behind it in this list:
//!
//! ```text
//! values and tools   allocator backlog complaints files glob outbox protocol tls version watch endpoint protection stream timestamp port
//! what is agreed on  operation command store answer transaction archive
//! around the log     storage transport settings slots pubsub script session clients
//! clients of others  demo access overview backup storm
//! the replica        info metrics replica engine paxos blocking
//! the server         node shutdown serve connection http setup recover restore server
//! ```

#![forbid(unsafe_code)]

pub mod access;
pub mod allocator;
pub mod answer;
pub mod archive;
pub mod backlog;
pub mod backup;
mod blocking;
pub mod clients;
pub mod command;
pub mod complaints;
pub mod connection;
pub mod demo;
pub mod endpoint;
pub mod engine;
pub mod files;
pub mod glob;
pub mod http;
pub mod info;
pub mod metrics;
pub mod node;
pub mod operation;
pub mod outbox;
pub mod overview;
pub mod paxos;
pub mod port;
pub mod protection;
pub mod protocol;
pub mod pubsub;
pub mod recover;
pub mod replica;
pub mod restore;
pub mod script;
mod serve;
pub mod server;
pub mod session;
pub mod settings;
pub mod setup;
pub mod shutdown;
pub mod slots;
pub mod storage;
pub mod store;
pub mod storm;
pub mod stream;
pub mod timestamp;
pub mod tls;
pub mod transaction;
pub mod transport;
pub mod version;
pub mod watch;
