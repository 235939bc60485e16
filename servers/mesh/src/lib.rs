//! An eventually consistent store: every node takes writes, also when it is cut off, and all copies meet later.
//!
//! The way of a write: [`client`] reads it and [`command`] makes operations of it. The [`node`] lets [`value`] change the CRDT of
//! the key, puts the new state into the [`store`] and the [`journal`], and answers when the journal is synced. Then [`peers`] sends
//! that state to the other owners that the [`roster`] names. What is lost on the way, [`repair`] finds.

#![forbid(unsafe_code)]

pub mod client;
pub mod command;
pub mod demo;
pub mod frame;
pub mod journal;
pub mod node;
pub mod peers;
pub mod repair;
pub mod roster;
pub mod server;
pub mod store;
pub mod value;
