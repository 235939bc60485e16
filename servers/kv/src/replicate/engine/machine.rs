//! The Raft machine of a server.

use raft_core::Raft;

/// The most members of a group, counting both those that join and those that leave in a change.
pub const MEMBERS_MAX: usize = 16;

/// The Raft node of this server.
pub type Machine = Raft<Vec<u8>, MEMBERS_MAX>;
