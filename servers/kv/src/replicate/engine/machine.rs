//! The Raft machine of a server.

use raft_core::Raft;

/// The most members of a group, those that come and those that go in one change counted together.
pub const MEMBERS_MAX: usize = 16;

/// The Raft node of this server.
pub type Machine = Raft<Vec<u8>, MEMBERS_MAX>;
