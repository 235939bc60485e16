//! Storage, peer transport and per-client state: the I/O around the replicated log.
//!
//! [`storage`] holds the write-ahead log and the snapshots, and [`transport`] connects the nodes.
//! Sessions, publish/subscribe and Lua scripts keep their state outside the log. [`access`] and
//! [`client`] connect to a cluster as a client does.

pub mod access;
pub mod client;
pub mod clients;
pub(crate) mod frame;
pub mod ok_to_stop;
pub mod pubsub;
pub mod script;
pub mod session;
pub mod settings;
pub mod slots;
pub mod slow_log;
pub mod status;
pub mod storage;
pub mod transport;
