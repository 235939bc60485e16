//! An eventually consistent store: every node accepts writes, even in a partition, and all replicas
//! converge.
//!
//! The path of a write: [`client`] reads it, and [`command`] splits it into operations. The
//! [`node`] has [`value`] update the key's CRDT, puts the new state into the [`store`] and the
//! [`storage`], and answers when the journal is synced. Then [`peers`] sends the change to the
//! other owners in the [`roster`]. [`repair`] recovers the changes that are lost on the way.
//!
//! Some terms are used throughout:
//!
//! - A *record* is the encoded CRDT of one key. The *owners* of a key are the nodes that replicate
//!   it.
//! - Each CRDT has one *slot* for each node. A *dot* identifies one change by its slot and a
//!   sequence number, so it must never be used twice.
//! - *Siblings* are the values of concurrent writes to one string.
//! - *Released* code keeps compatibility with release a278bbd8, whose journal and handshake differ
//!   from the current ones.

#![forbid(unsafe_code)]

pub mod access;
pub mod backup;
pub mod client;
pub mod command;
pub mod demo;
pub mod frame;
pub mod meta;
pub mod node;
pub mod options;
pub mod peers;
pub mod repair;
pub mod roster;
pub mod scan;
pub mod server;
pub mod session;
pub mod slots;
pub mod state;
pub mod storage;
pub mod store;
pub mod value;
