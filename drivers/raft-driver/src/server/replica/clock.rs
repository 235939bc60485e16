//! The leader's contribution to the cluster's clock: the monotonic time that commands see, and by
//! which idempotency keys expire. All members derive that clock from the stamps in the log.
//!
//! A leader stamps each command with the time since an *origin*: the last moment before its term at
//! which its log changed. All commands of earlier terms had been stamped by that moment. So the
//! first stamp of a term is at most the real time since the previous command, whichever leader
//! accepted that command. The cluster's clock thus never runs fast, and the clocks of two nodes are
//! never compared.
//!
//! Nobody can retry a command during an outage, so no key may expire for one. The origin therefore
//! moves on with the time in which the node knows no leader. An ordinary election still counts, so
//! only the time beyond the alarm timeout is left out.

use std::time::SystemTime;

use clocks::{Duration, Instant};
use raft_core::{EntryId, Term};

use super::Replica;
use super::env::Env;
use crate::server::Consensus;

/// If the wall clock gains more than this on the monotonic clock, the machine may have been
/// suspended. A smaller gain can come from reading the two clocks one after the other.
const SUSPENSION_MIN: Duration = Duration::from_micros(200);

/// Finds the origin of this node's stamps. Every node keeps one, since any may become leader.
#[derive(Default)]
pub(super) struct LeaderClock {
    /// The last entry of the log, and when it was first seen there.
    last: (EntryId, Instant),
    /// The last term in which this node has led, and the instant that its stamps count from.
    origin: (Term, Instant),
    /// While the node knows no leader: the instant from which time has yet to be left out.
    outage_from: Option<Instant>,
}

impl LeaderClock {
    /// Tracks the log and the leadership. Call it in every turn, before any command is proposed.
    pub(super) fn observe(&mut self, env: &Env, raft: &Consensus) {
        let now = env.real();
        if let Some(from) = self.outage_from {
            self.last.1 = self.last.1.saturating_add(now.saturating_since(from));
        }
        self.outage_from = env
            .live_leader(raft)
            .is_none()
            .then(|| match self.outage_from {
                Some(from) => from.max(now),
                None => now.saturating_add(env.settings.alarm_timeout().into()),
            });

        // Check this before `last` is updated: the entry that a new leader appends at the start of
        // its term must not count as a change.
        if raft.is_leader() && self.origin.0 != raft.term() {
            self.origin = (raft.term(), self.last.1);
        }
        if self.last.0 != raft.last() {
            self.last = (raft.last(), now);
        }
    }

    /// Returns the wall time and the monotonic stamp for a command, in microseconds.
    pub(super) const fn stamps(&self, env: &Env) -> (u64, u64) {
        let wall = env.real().as_micros().saturating_add(env.wall_offset);
        (wall, env.real().saturating_since(self.origin.1).as_micros())
    }
}

impl Replica {
    /// Whether leader leases are enabled. If so, the runtime has to [set the wall
    /// clock](Self::set_wall_clock) before every input.
    pub(crate) const fn takes_leases(&self) -> bool {
        self.env.settings.lease_drift_ppm.is_some()
    }

    /// Notes that the wall clock shows `wall` at the instant `now`.
    pub(crate) fn set_wall_clock(&mut self, now: Instant, wall: SystemTime) {
        let since_epoch = wall.duration_since(SystemTime::UNIX_EPOCH);
        let wall = Duration::from(since_epoch.unwrap_or_default());
        let offset = wall.as_micros().saturating_sub(now.as_micros());
        let gained = offset.saturating_sub(self.env.wall_offset);
        self.env.wall_offset = offset;

        // The monotonic clock may stand still while the machine is suspended, which would stretch a
        // lease. The wall clock goes on, so revoke the lease when it jumps ahead. If the wall clock
        // was only corrected, the cost is a few reads without a lease.
        if gained > SUSPENSION_MIN.as_micros()
            && let Some(raft) = self.machine.raft_mut()
        {
            raft.revoke_lease();
        }
    }
}
