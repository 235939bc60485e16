//! Fast failover: an election without the election timeout, once the transport has evidence that
//! the leader's process has ended. `raft/failover.rs` documents the calls.
//!
//! The evidence may be false, so it only does what the timeout would do later. It ends the
//! *stickiness period*, in which a node refuses votes, on the one node that has it. The pre-vote
//! still runs, so voters that hear the leader protect it.
//!
//! A lease relies on that period. A leader without leases therefore *waives* them for its term, with
//! a flag in the capability handshake, and evidence counts only in a waived term. A term has one
//! leader, and a leader that restarts with other settings needs a new term, so a waiver stays true
//! and any member may pass it on. Leases of earlier terms ended before this leader was elected.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet, NodeId};

use super::{Hint, Node, Role, Timer};
use crate::slot::Notice;
use crate::types::{Identity, Round, Term};

/// Two flags in one byte, since a second byte would add eight to the node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Failover(pub(super) u8);

impl Failover {
    /// The leader of the current term is known to take no lease.
    const WAIVED: u8 = 1;
    /// Evidence has shortened the election timeout, and this node has not followed or yielded since.
    const HURRIED: u8 = 2;

    pub(super) const fn is_lease_waived(self) -> bool {
        self.0 & Self::WAIVED != 0
    }

    const fn is_hurried(self) -> bool {
        self.0 & Self::HURRIED != 0
    }

    pub(super) const fn waive_lease(&mut self) {
        self.0 |= Self::WAIVED;
    }
}

impl Node {
    /// Raises the term, which ends the waiver.
    pub(super) fn store_term(&mut self, term: Term) {
        self.sending.failover.0 &= !Failover::WAIVED;
        self.storage.enter_term(term);
    }

    /// Sends the waiver to each member after its first response, when the link is known to work. A
    /// member that restarts later asks for a handshake by itself.
    pub(crate) fn waive_lease(&mut self) {
        if !self.is_leader() || self.config.lease_share.is_some() || self.fault.is_some() {
            return;
        }
        self.sending.failover.waive_lease();
        for (position, slot) in self.slots.iter_mut().enumerate() {
            if !slot.progress.got_waiver
                && slot.progress.round_acked > Round::ZERO
                && let Some(member) = Member::new(position)
                && Some(member) != self.membership.me
            {
                slot.progress.got_waiver = true;
                // It asks for a reply, because only an answer may end the handshakes of a follower.
                slot.replies.notice = Some(Notice::HandshakeRequest);
                self.sending.reply_due.insert(member);
                self.sending.is_idle = Hint(false);
            }
        }
    }

    pub(crate) fn on_peer_down(&mut self, now: Instant, peer: NodeId) {
        if self.fault.is_some() || !self.sending.failover.is_lease_waived() {
            return;
        }
        self.observe_time(now);
        match &mut self.role {
            Role::Follower(Some(follower)) if follower.leader.node == peer => {
                self.abandon_leader(peer);
            }
            // A voter that refused may have got its own evidence since, and one that granted may
            // hear the leader again. The attempt goes on, so answers on slow links still count.
            Role::PreCandidate(votes) if self.sending.failover.is_hurried() => {
                let me = self.membership.me.map(MemberSet::single);
                votes.granted = me.unwrap_or_default();
                votes.refused = MemberSet::EMPTY;
                self.resend_vote_requests();
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {}
        }
    }

    fn abandon_leader(&mut self, leader: NodeId) {
        self.become_follower();
        self.election.sticky_until = self.now;
        self.sending.failover.0 |= Failover::HURRIED;
        if self.timers.is_set(Timer::Election) {
            let delay = self.campaign_delay(leader);
            (self.election.started, self.election.timeout) = (self.now, delay);
            self.timers
                .set(Timer::Election, self.now.saturating_add(delay));
        }
    }

    /// Restores the whole election timeout, if evidence has shortened it.
    #[inline(never)]
    pub(super) fn end_hurry(&mut self) {
        if self.sending.failover.is_hurried() {
            self.sending.failover.0 &= !Failover::HURRIED;
            self.arm_election();
        }
    }

    /// An eighth of a heartbeat interval, in which the others get their evidence, and a quarter for
    /// each possible candidate with a lower id, so that the vote is not split.
    fn campaign_delay(&self, leader: NodeId) -> Duration {
        let voters = self.membership.voters.members();
        let candidates = voters.difference(self.membership.witnesses).iter();
        let nodes = candidates.filter_map(|member| Some(self.slot(member)?.identity.node));
        let earlier = nodes.filter(|node| *node < self.config.id && *node != leader);
        let eighths = earlier.fold(1, |eighths: u64, _| eighths.saturating_add(2));
        let eighth = self.config.heartbeat_interval.saturating_div(8);
        let delay = eighth.saturating_mul(eighths);
        delay.saturating_add(self.config.priority_delay())
    }

    /// Leaves the election to an earlier candidate that this node has granted a pre-vote. It does so
    /// only once, since a candidate that cannot receive would otherwise prevent every election.
    pub(super) fn yield_to(&mut self, candidate: Identity) {
        let failover = self.sending.failover;
        // Without the waiver, a new term has begun.
        if failover.is_lease_waived() && failover.is_hurried() && candidate.node < self.config.id {
            self.become_follower();
            self.end_hurry();
        }
    }
}
