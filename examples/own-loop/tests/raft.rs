//! Three boards on Raft.

#[path = "../src/group.rs"]
mod group;
mod scenarios;

use own_loop::raft as board;
