//! Fast failover on Paxos.
//!
//! Every follower grants a lease, and each leader decides for itself whether to use it. A leader that
//! does not sends a *waiver* for its ballot. Only then do followers act on evidence that it is down.

use std::collections::BTreeMap;

use clocks::Instant;
use paxos_core::Ballot;
use quorum::NodeId;

use super::Engine;
use super::message::{Body, WAIVER_VERSION};
use super::speak::send;

#[derive(Debug, Default)]
pub(super) struct Waivers {
    /// The highest ballot whose leader has waived its lease.
    pub(super) received: Option<Ballot>,
    /// For each member: the ballot that this node has waived, and on which connection.
    sent: BTreeMap<NodeId, (Ballot, u64)>,
}

impl Engine {
    pub(super) fn waive_lease(&mut self) {
        let Some(ballot) = self.leadership.filter(|_| self.timing.drift.is_none()) else {
            return self.waivers.sent.clear();
        };
        let (here, links) = (self.whereabouts(), &self.common.links);
        for (node, link) in links.iter() {
            let waiver = (ballot, link.connections());
            if link.is_connected()
                && link.reads_messages.get() >= WAIVER_VERSION
                && self.waivers.sent.insert(node, waiver) != Some(waiver)
            {
                send(links, here, node, &Body::Waiver(ballot));
            }
        }
    }

    pub(super) fn handle_peer_down(&mut self, peer: NodeId) {
        if let Some(member) = self.state.seats.member(peer) {
            let now = self.now();
            (self.machine).handle_peer_down(now, member, self.waivers.received);
        }
    }

    /// Replaces a leader that is down, unless another voter has a longer log and will do so.
    pub(super) fn fail_over(&mut self, now: Instant) {
        if now < self.machine.poll_timeout() {
            return;
        }
        let decided = self.machine.chosen().number();
        let is_ahead = |node| self.heard.get(&node).is_some_and(|it| it.decided > decided);
        if !self.candidates().any(is_ahead) {
            self.machine.fail_over(now);
        }
    }
}
