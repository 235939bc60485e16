//! Internal helpers that the programs kv, mesh, cache and bank share.
//!
//! [`client`] is a pipelining RESP client, and [`process`] starts child processes. With the feature
//! `kv`, the module of that name runs a local kv cluster and injects faults into it.

#![forbid(unsafe_code)]

pub mod client;
#[cfg(feature = "kv")]
pub mod kv;
pub mod process;
