//! Fast failover: the transport reports evidence that a peer's process has ended.
//!
//! Every notice that a peer is unreachable counts as such evidence. A lost frame causes false
//! evidence, and a crash true evidence. A node may act on it only if its leader has waived leases,
//! which takes the capability handshake. In all other runs the oracles allow it no effect.

use clocks::{Duration, Instant};
use raft_core::Role;

use crate::world::World;
use crate::world::host::node;
use crate::world::queue::Due;
use crate::world::stats::ServerCount;
use crate::world::swarm::Swarm;

impl Swarm {
    /// Whether leaders waive leases, as those of the servers do by default.
    pub(crate) const fn has_fast_failover(&self) -> bool {
        self.sizes.is_some() && self.lease_drift_ppm.is_none()
    }
}

impl World {
    /// Each other host is refused twice by one that has crashed. The evidence may overtake that
    /// host's last frames, or arrive after its restart.
    pub(super) fn refuse_connections(&mut self, crashed: usize) {
        if !self.swarm.has_fast_failover() {
            return;
        }
        let heartbeat = self.swarm.heartbeat;
        for host in (0..self.hosts.len()).filter(|host| *host != crashed) {
            for latest in [heartbeat.saturating_div(4), heartbeat.saturating_mul(2)] {
                let delay = self.fault_random.duration(Duration::ZERO, latest);
                let due = Due::Unreachable(host, crashed);
                self.queue.push(self.now.plus(delay), due);
            }
        }
    }

    /// Whether evidence could make this node send its requests again, to all voters. Instant
    /// notices of their loss would then multiply without end.
    pub(super) fn repeats_on_evidence(&self, host: usize) -> bool {
        let role = self.hosts[host].raft.as_ref().map(|raft| raft.role());
        self.swarm.has_fast_failover() && role == Some(Role::PreCandidate)
    }

    /// Gives a node evidence against `peer`.
    pub(super) fn report_down(&mut self, host: usize, local: Instant, peer: usize) {
        let Some(raft) = self.hosts[host].raft.as_mut() else {
            return;
        };
        let follows = raft.role() == Role::Follower && raft.leader() == Some(node(peer));
        raft.handle_peer_down(local, node(peer));
        if follows && raft.leader().is_none() && self.swarm.has_fast_failover() {
            self.oracles.on_leader_abandoned(host);
            self.stats.add_server(match self.hosts[peer].raft {
                None => ServerCount::TrueEvidence,
                Some(_) => ServerCount::FalseEvidence,
            });
        }
    }
}
