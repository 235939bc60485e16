//! The running server: the event loop, client connections and graceful shutdown.
//!
//! [`server`] opens the ports and starts the tasks, and [`node`] drives the replication engine.
//! Each client has a [`connection`], which passes its requests to `serve`. [`http`] serves the
//! monitoring port, and [`shutdown`] drains the node.
//!
//! `forward`, `routing` and `sentinel` help clients without cluster support to reach the leader.
//! `wait` implements `WAIT`, and `shard` talks to the other groups of a sharded cluster.

pub mod connection;
mod forward;
pub mod http;
pub mod node;
pub(crate) mod routing;
mod sentinel;
mod serve;
pub mod server;
mod shard;
pub mod shutdown;
mod wait;
