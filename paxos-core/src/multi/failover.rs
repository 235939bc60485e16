//! Fast failover: a campaign without the usual rounds of waiting, once the transport has evidence
//! that the leader's process has ended.
//!
//! A member with evidence names no leader in its heartbeat replies, and starts a *probe*: a short
//! round of heartbeats. It campaigns if a phase 1 quorum replies and no reply names a leader. So
//! each member of that quorum has evidence of its own or knows no leader, and one member that still
//! hears the leader protects it. The leader's next proposal or heartbeat undoes false evidence.

use clocks::{Canonical, Instant};
use quorum::{Member, System};

use super::WindowMemory;
use super::node::Multi;
use super::phase::Phase;
use crate::Ballot;

/// # Fast failover
impl<V: Canonical + Clone + Eq, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Reports evidence that the process of `peer` has ended: its connections have closed, and a new
    /// one was refused. Call it after the peer's last frames, and again after each refusal. If `peer`
    /// leads, [`fail_over`](Self::fail_over) can then replace it early. False evidence is safe.
    ///
    /// Evidence is ignored while a [lease](Self::with_lease) runs, unless `waived` is the leader's
    /// [ballot](Self::ballot). Pass a ballot only if its leader has said that it never calls
    /// [`is_fresh`](Self::is_fresh) in it.
    pub fn handle_peer_down(&mut self, now: Instant, peer: Member, waived: Option<Ballot>) {
        self.read_clock(now);
        let leader = self.log.promised().filter(|it| it.member() == peer);
        let is_following = matches!(self.phase, Phase::Following) && self.others.contains(peer);
        if leader.is_none() || !is_following || self.elector.leader() > leader {
            return;
        }
        if waived == leader {
            self.lease.until = Instant::ZERO;
        }
        if !self.is_lease_granted(now) {
            self.elector.probe(&self.config, now, peer);
        }
    }

    /// Campaigns if a quorum has confirmed that the leader [is down](Self::handle_peer_down).
    ///
    /// Call it before each [`handle_timeout`](Self::handle_timeout), unless another live member is
    /// known to have chosen more slots. That member campaigns instead, and need not catch up first.
    pub fn fail_over(&mut self, now: Instant) {
        if self.elector.is_leader_confirmed_down(&self.config, now) && !self.is_behind() {
            self.campaign(now);
        }
    }
}
