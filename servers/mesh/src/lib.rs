//! An eventually consistent store: every node takes writes, also when it is cut off, and all copies meet later.
//!
//! The way of a write: [`client`] reads it and [`command`] makes operations of it. The [`node`] lets
//! [`value`] change the CRDT of the key, puts the new state into the [`store`] and the [`storage`],
//! and answers when the journal is synced. Then [`peers`] sends the change to the other owners that
//! the [`roster`] names. What is lost on the way, [`repair`] finds.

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
