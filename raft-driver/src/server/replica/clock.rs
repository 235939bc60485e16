//! The leader's contribution to the cluster's clock.
//!
//! A leader stamps each command with the time since its log last changed before its term. All earlier
//! commands had been stamped by then. So its first stamp is at most the time since the command before,
//! whichever leader accepted that, and the clocks of two nodes are never compared.

use std::time::SystemTime;

use clocks::{Duration, Instant};
use raft_core::{EntryId, Term};

use super::Replica;
use super::env::Env;
use crate::server::Machine;

#[derive(Default)]
pub(super) struct LeaderClock {
    /// The end of the log, and when that was first seen.
    last: (EntryId, Instant),
    /// The term in which this node has led last, and what its stamps count from.
    origin: (Term, Instant),
}

impl LeaderClock {
    /// Call it in every turn, before any command is proposed.
    pub(super) fn observe(&mut self, now: Instant, raft: &Machine) {
        if raft.is_leader() && self.origin.0 != raft.term() {
            self.origin = (raft.term(), self.last.1);
        }
        if self.last.0 != raft.last() {
            self.last = (raft.last(), now);
        }
    }

    /// The wall clock and the monotonic clock for a command, in microseconds.
    pub(super) const fn stamps(&self, env: &Env) -> (u64, u64) {
        let wall = env.real().as_micros().saturating_add(env.wall_offset);
        (wall, env.real().saturating_since(self.origin.1).as_micros())
    }
}

impl Replica {
    pub(crate) fn set_wall_clock(&mut self, now: Instant, wall: SystemTime) {
        let wall = Duration::from(
            wall.duration_since(SystemTime::UNIX_EPOCH)
                .unwrap_or_default(),
        );
        self.env.wall_offset = wall.as_micros().saturating_sub(now.as_micros());
    }
}
