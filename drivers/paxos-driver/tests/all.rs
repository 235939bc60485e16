//! The server on Multi-Paxos, through this crate's API. `cargo xtask on-paxos` also runs most of
//! raft-driver's tests on it.

#[macro_use]
extern crate test_tiers;

mod simulated;
mod sockets;

use paxos_driver::server::{Context, InMemory};

/// Shows a command that was lost, repeated or reordered.
#[derive(Clone, Default, PartialEq, Debug, serde::Serialize, serde::Deserialize)]
struct List(Vec<u64>);

impl InMemory for List {
    type Command = u64;
    /// The new length.
    type Answer = usize;

    fn apply(&mut self, value: u64, _: &Context) -> usize {
        self.0.push(value);
        self.0.len()
    }
}
