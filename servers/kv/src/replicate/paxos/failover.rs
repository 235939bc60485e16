//! Changes of leader on Paxos that wait for no timeout: a leader asks another member to take over,
//! or followers replace a leader whose process has ended.
//!
//! Every follower grants its leader a lease, during which it supports no other candidate. Each
//! leader decides for itself whether to serve reads from that lease. A leader that does not sends a
//! *waiver* for its ballot. Only then do followers act on evidence that it is down, because
//! replacing it early cannot make a read stale.
//!
//! The task that dials a peer reports the evidence, and `turn` calls `waive_lease` and `fail_over`
//! in each pass of the engine. The *machine* is `paxos-core`'s state machine.

use std::collections::BTreeMap;
use std::time::Duration;

use clocks::Instant;
use paxos_core::Ballot;
use quorum::NodeId;

use super::Engine;
use super::message::Body;
use crate::base::watch::Instant as Clock;
use crate::io::transport::Link;

/// The longest *vacancy*: the time for which clients wait for a leader after a change of members or
/// leader, before they get an error.
pub(super) const VACANCY_TIME_MAX: Duration = Duration::from_secs(3);

/// The change of leader that this node expects or attempts, and the waivers of leases.
#[derive(Debug, Default)]
pub(super) struct Failover {
    /// Until when requests wait if no leader is known.
    vacancy_end: Option<Clock>,
    /// Until when this node tries to take over the leadership, after a leader has asked it to.
    takeover_end: Option<Clock>,
    /// The member to which this node gave the leadership when it was removed. A removed node hears
    /// from no leader, so it redirects its clients there.
    pub(super) successor: Option<NodeId>,
    /// The highest ballot whose leader has waived its lease.
    waiver: Option<Ballot>,
    /// For each member: the ballot of the last waiver sent to it, and the sequence number of the
    /// connection that carried the waiver.
    waivers_sent: BTreeMap<NodeId, (Ballot, u64)>,
}

impl Failover {
    /// Lets requests wait for a new leader, for at most `VACANCY_TIME_MAX`.
    pub(super) fn await_leader(&mut self) {
        self.vacancy_end = Some(Clock::now() + VACANCY_TIME_MAX);
    }

    /// Whether requests should wait if no leader is known.
    pub(super) fn expects_leader(&self) -> bool {
        self.vacancy_end.is_some_and(|end| Clock::now() < end)
    }

    /// Accepts a leader's request to take over. It lasts as long as the vacancy.
    pub(super) fn begin_takeover(&mut self) {
        self.await_leader();
        self.takeover_end = self.vacancy_end;
    }

    /// Calls `campaign` if a takeover is requested. The request ends when it times out, or when
    /// `campaign` returns that the campaign has started.
    fn poll_takeover(&mut self, campaign: impl FnOnce() -> bool) {
        self.takeover_end
            .take_if(|end| Clock::now() >= *end || campaign());
    }

    pub(super) fn receive_waiver(&mut self, ballot: Ballot) {
        self.waiver = self.waiver.max(Some(ballot));
    }

    /// The highest ballot whose leader has waived its lease.
    pub(super) fn waiver(&self) -> Option<Ballot> {
        self.waiver
    }

    /// Returns whether `node` is due to be sent the waiver of `ballot`, and counts it as sent.
    fn poll_waiver(&mut self, ballot: Ballot, node: NodeId, link: &Link) -> bool {
        // Each new connection gets the waiver again, because the member may have restarted.
        let waiver = (ballot, link.connections());
        link.is_connected() && self.waivers_sent.insert(node, waiver) != Some(waiver)
    }
}

impl Engine {
    /// Sends the waiver to all members that lack it, if this node leads without lease reads.
    pub(super) fn waive_lease(&mut self) {
        // Lease reads are enabled by configuring a bound on clock drift.
        let Some(ballot) = self.leadership.filter(|_| self.timing.drift.is_none()) else {
            return self.failover.waivers_sent.clear();
        };

        for (node, link) in self.common.peers.links.iter() {
            if self.failover.poll_waiver(ballot, node, link) {
                self.send_all([(node, Body::Waiver(ballot))]);
            }
        }
    }

    /// Campaigns for a requested takeover, as soon as the previous leader has released its lease.
    pub(super) fn try_take_over(&mut self) {
        let now = self.now();
        let epoch = self.state.members.epoch();

        // Wait while a peer is in a later epoch: a campaign in this one would waste the request.
        let is_current = || self.peer_progress.values().all(|peer| peer.epoch <= epoch);
        self.failover
            .poll_takeover(|| is_current() && self.machine.campaign(now));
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
