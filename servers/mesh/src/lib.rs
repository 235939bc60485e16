//! An eventually consistent store: every node accepts writes, even in a partition, and all replicas
//! converge.
//!
//! The path of a write: [`client`] reads it, and [`command`] splits it into operations. The
//! [`node`] has [`value`] update the key's CRDT, puts the new state into the [`store`] and the
//! [`storage`]. When the journal is synced, [`peers`] sends the change to the other owners in the
//! [`roster`], and then the client is answered. [`repair`] recovers the changes that are lost on
//! the way.
//!
//! # Terms
//!
//! - A *record* is the encoded CRDT of one key. The *owners* of a key are the nodes that replicate
//!   it. A *stray* is a record on a node that is not one of its owners.
//! - The *roster* lists all nodes that have ever belonged to the mesh. Its *members* are the nodes
//!   that own keys.
//! - Each CRDT has one *slot* for each node. A *dot* identifies one change by its slot and a
//!   sequence number, so it must never be used twice. To *join* two states of a CRDT is to merge
//!   them.
//! - *Siblings* are the values of concurrent writes to one string.
//! - A *residue* is the node's own slot of a set or counter that it no longer owns. The *floor* is
//!   the lower bound for the sequence numbers of its new changes. See [`slots`] for both.
//! - A batch of the journal is *sealed* once a later batch is durable. See [`node`].
//! - A *barrier* is one round trip to all peers, which fetches their writes and delivers those of
//!   this node.
//! - The *repair* is anti-entropy with one peer. The *sweep* is the garbage collection of strays
//!   and tombstones.

#![forbid(unsafe_code)]

pub mod access;
pub mod backup;
pub mod client;
pub mod command;
pub mod demo;
pub mod frame;
pub mod init;
pub mod meta;
pub mod node;
pub mod options;
pub mod peers;
pub mod queue;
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

use std::io::{self, Write};

/// Prints a line. Unlike `println!`, it returns an error if the output has been closed.
pub fn print_line(text: &str) -> anyhow::Result<()> {
    Ok(writeln!(io::stdout(), "{text}")?)
}
