//! The type of the server's Raft node.

use raft_core::Raft;

/// The most members of a group, counting both those that join and those that leave in a change.
pub const MEMBERS_MAX: usize = 16;

/// The Raft node of this server, with its log window on the heap.
pub type Machine = Raft<Vec<u8>, MEMBERS_MAX>;
