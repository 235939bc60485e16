//! Fast failover on Paxos: followers replace a leader whose process has ended without waiting for a
//! timeout.
//!
//! Every follower grants its leader a lease, during which it supports no other candidate. Each
//! leader decides for itself whether to serve reads from that lease. A leader that does not sends a
//! *waiver* for its ballot. Only then do followers act on evidence that it is down, because
//! replacing it early cannot make a read stale.
//!
//! The task that dials a peer reports the evidence, and `turn` calls `waive_lease` and `fail_over`
//! in each pass of the engine. The *machine* is `paxos-core`'s state machine.

use std::collections::BTreeMap;

use clocks::Instant;
use paxos_core::Ballot;
use quorum::NodeId;

use super::Engine;
use super::message::{Body, WAIVER_VERSION};

/// The waivers that this node has received as a follower, and sent as the leader.
#[derive(Debug, Default)]
pub(super) struct Waivers {
    /// The highest ballot whose leader has waived its lease.
    pub(super) received: Option<Ballot>,
    /// For each member: the ballot of the last waiver sent to it, and the sequence number of the
    /// connection that carried the waiver.
    sent: BTreeMap<NodeId, (Ballot, u64)>,
}

impl Engine {
    /// Sends the waiver to all members that lack it, if this node leads without lease reads.
    pub(super) fn waive_lease(&mut self) {
        // Lease reads are enabled by configuring a bound on clock drift.
        let Some(ballot) = self.leadership.filter(|_| self.timing.drift.is_none()) else {
            return self.waivers.sent.clear();
        };

        for (node, link) in self.common.links.iter() {
            // Each new connection gets the waiver again, because the member may have restarted.
            let waiver = (ballot, link.connections());
            if link.is_connected()
                && link.reads_messages.get() >= WAIVER_VERSION
                && self.waivers.sent.insert(node, waiver) != Some(waiver)
            {
                self.send_all([(node, Body::Waiver(ballot))]);
            }
        }
    }

    /// Campaigns to replace a leader that is down, unless another connected voter has decided more
    /// slots. That voter campaigns instead, since it need not catch up first.
    pub(super) fn fail_over(&mut self, now: Instant) {
        if now < self.machine.poll_timeout() {
            return;
        }

        let decided = self.machine.chosen().number();
        let is_ahead = |node| {
            self.peer_progress
                .get(&node)
                .is_some_and(|peer| peer.decided > decided)
        };
        if !self.candidates().any(is_ahead) {
            self.machine.fail_over(now);
        }
    }
}
