//! Leadership transfer, `[Ongaro14 §3.10]`.
//!
//! The leader brings the target up to date and sends it `TimeoutNow`. The target skips the pre-vote
//! and sets `is_transfer` in its vote requests, so that voters grant them even if they have just
//! heard from the leader. Only `TimeoutNow` sets that flag, and only for one term. A leader that
//! has removed itself can transfer too.
//!
//! Proposals are refused during a transfer, or the target might never catch up. `TimeoutNow` is
//! resent with each heartbeat. If the target has not taken over within the longest election
//! timeout, the leader resumes and emits an event. The application can also change the target or
//! cancel. A `TimeoutNow` may still arrive at any later time, so once one is sent, the leader has
//! no lease for the rest of its term, `[Ongaro14 §6.4.1]`.
//!
//! `TimeoutNow` may reach a node that has since been removed and does not know it. Two rules keep
//! such a node from deposing a leader: a node ignores `TimeoutNow` unless it has heard from its
//! leader recently, and a voter honours `is_transfer` only from voters in its own configuration.
//!
//! A member's `Standing` is its role, such as voter or learner. A *quiet* node is quiescent: its
//! idle group has stopped heartbeats.

use clocks::Instant;
use quorum::{Member, NodeId};

use super::quiescence::WakeReason;
use super::{Node, Role, Timer};
use crate::compiled;
use crate::configuration::Standing;
use crate::error::TransferError;
use crate::event::{DropReason, Event};
use crate::message::Vote;
use crate::slot::Slot;
use crate::types::Identity;

/// A leadership transfer in progress.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// `TimeoutNow` has been sent since the last heartbeat.
    pub(crate) sent: bool,
}

impl Node {
    pub(crate) fn transfer(&mut self, now: Instant, to: NodeId) -> Result<(), TransferError> {
        self.check_alive().map_err(TransferError::Faulted)?;
        let Role::Leader(leader) = &self.role else {
            return Err(TransferError::NotLeader {
                leader: self.leader,
            });
        };
        if leader.transfer.is_some_and(|transfer| transfer.to == to) {
            return Err(TransferError::UnderWay { to });
        }
        if to == self.config.id {
            return Err(TransferError::ToItself);
        }
        let target = self.slots.iter().find(|slot| slot.identity.node == to);
        if target.is_some_and(|slot| slot.is_witness()) {
            return Err(TransferError::Witness(to));
        }
        if !target.is_some_and(|slot| slot.standing.is_in_incoming()) {
            return Err(TransferError::NotAVoter(to));
        }
        if !compiled::TRANSFER {
            self.events.push(Event::TransferFailed { to });
            return Ok(());
        }
        self.observe_time(now);
        self.wake_up(WakeReason::Activity);
        if let Role::Leader(leader) = &mut self.role {
            leader.transfer = Some(Transfer { to, sent: false });
        }
        let deadline = self.now.saturating_add(self.quorum_timeout());
        self.timers.set(Timer::Transfer, deadline);
        if let Some(member) = self.caught_up_transfer_target() {
            self.sending.reply_due.insert(member);
        } else {
            // The target's missing entries may have been lost, and no new entry will reveal that.
            self.on_heartbeat_timeout();
        }
        Ok(())
    }

    /// The target of the leadership transfer in progress.
    pub(crate) fn transferring_to(&self) -> Option<NodeId> {
        match &self.role {
            Role::Leader(leader) if compiled::TRANSFER => {
                leader.transfer.map(|transfer| transfer.to)
            }
            Role::Leader(_) | Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                None
            }
        }
    }

    /// The target, if `TimeoutNow` is due: it has stored the whole log.
    fn caught_up_transfer_target(&self) -> Option<Member> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let transfer = leader
            .transfer
            .filter(|transfer| compiled::TRANSFER && !transfer.sent)?;
        // The entry that leaves the joint configuration is still to come. A target that campaigned
        // without it would depose this leader, and then lose to the voters that have it.
        if self.membership.voters.is_joint() {
            return None;
        }
        let is_ready_target = |slot: &crate::slot::Slot| {
            slot.identity.node == transfer.to
                && slot.progress.matched >= self.window.last().index
                && slot.standing.is_in_incoming()
        };
        Member::new(self.slots.iter().position(is_ready_target)?)
    }

    /// Queues `TimeoutNow` once the target has caught up.
    pub(super) fn queue_timeout_now(&mut self) {
        if let Some(member) = self.caught_up_transfer_target() {
            // Not moved to a helper: the call would add an instruction to every acknowledgement.
            self.sending.reply_due.insert(member);
        }
    }

    pub(super) fn is_timeout_now_due(&self, member: Member) -> bool {
        self.caught_up_transfer_target() == Some(member)
    }

    /// Whether to send `TimeoutNow` to `member` now. If so, records it as sent.
    pub(super) fn take_timeout_now(&mut self, member: Member) -> bool {
        if !self.is_timeout_now_due(member) {
            return false;
        }
        if let Role::Leader(leader) = &mut self.role
            && let Some(transfer) = &mut leader.transfer
        {
            transfer.sent = true;
            leader.has_sent_timeout_now = true;
        }
        true
    }

    /// Whether the request is marked as a transfer and comes from a voter.
    pub(super) fn is_transfer_candidate(&self, candidate: Identity, vote: &Vote) -> bool {
        let is_that_voter =
            |slot: &Slot| slot.identity == candidate && slot.standing != Standing::Learner;
        vote.is_transfer && self.slots.iter().any(is_that_voter)
    }

    /// Handles `TimeoutNow` from the leader of this term.
    #[inline(never)]
    pub(super) fn on_timeout_now(&mut self, sender: Identity) -> Option<DropReason> {
        if self.is_witness() {
            return Some(DropReason::IsWitness);
        }
        let is_from_leader =
            matches!(&self.role, Role::Follower(Some(follower)) if follower.leader == sender);
        let is_late = !self.is_sticky() && !self.is_quiet();
        if compiled::TRANSFER
            && is_from_leader
            && !is_late
            && !self.write.is_stalled
            && self.is_electable()
            && self.may_become_leader()
        {
            self.campaign_for_transfer();
        }
        None
    }

    /// Cancels the transfer, and returns its target.
    pub(crate) fn cancel_transfer(&mut self) -> Option<NodeId> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        leader.transfer.take().map(|transfer| transfer.to)
    }

    /// Aborts a transfer whose target did not take over in time.
    pub(super) fn on_transfer_timeout(&mut self) {
        if let Some(to) = self.cancel_transfer() {
            self.events.push(Event::TransferFailed { to });
        }
    }
}
