//! Support for slow links: heartbeats that overtake queued entries, and the transport's reports
//! that a peer is still reachable. `raft/slow_link.rs` documents the calls.
//!
//! A *round* is a numbered heartbeat, whose number followers echo. A *slot* is a member's row in
//! the member table. A *quiet* node is quiescent: its idle group has stopped heartbeats.

use clocks::Instant;
use quorum::NodeId;

use super::{Node, Role, Timer};
use crate::entry::Entries;
use crate::message::{Append, Body, Message};
use crate::slot::{Flow, Slot, find};
use crate::types::{EntryId, LogIndex, Term};

impl Node {
    /// The heartbeat that is due to `to`, in a form that no log can reject.
    pub(crate) fn overtaking_heartbeat(&mut self, to: NodeId) -> Option<Message<'static>> {
        let member = find(&self.slots, to).filter(|found| self.peers().contains(*found))?;
        let may_send = self.storage.is_term_durable() && self.fault.is_none();
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let slot = self.slots.get_mut(member.index())?;
        if !may_send || slot.is_witness() || leader.round <= slot.progress.round_sent {
            return None;
        }
        let progress = &mut slot.progress;
        (progress.round_sent, leader.round_sent_max) = (leader.round, leader.round);
        // The response says nothing about messages that this heartbeat overtook, so it must not
        // trigger a resend of them.
        match &mut progress.flow {
            Flow::Replicate(_) => {}
            Flow::Probe { sent } => *sent = true,
            Flow::Fetch { overdue, .. } | Flow::Snapshot { overdue, .. } => *overdue = None,
        }
        let append = Append {
            // Every log matches at index zero.
            prev: EntryId::new(LogIndex::ZERO, Term::ZERO),
            commit: LogIndex::ZERO,
            round: leader.round,
            entries: Entries::EMPTY,
        };
        Some(self.sender().with_body(Body::Append(append)))
    }

    /// Part of a long frame has arrived. If it is from the leader, it counts like a heartbeat.
    pub(crate) fn on_partial_frame(&mut self, now: Instant, from: NodeId) {
        let is_from_leader =
            matches!(&self.role, Role::Follower(Some(follower)) if follower.leader.node == from);
        if is_from_leader && self.fault.is_none() && !self.is_quiet() {
            self.observe_time(now);
            self.mark_leader_heard();
        }
    }

    /// Postpones check-quorum, counting the reported contact times like responses.
    pub(crate) fn on_contacts(&mut self, contacts: &[(NodeId, Instant)]) {
        if !self.is_leader() || !self.timers.is_set(Timer::Quorum) {
            return;
        }
        let latest_contact = |slot: &Slot| {
            let reported = contacts
                .iter()
                .filter(|report| report.0 == slot.identity.node);
            match slot.identity == self.storage.identity {
                true => u64::MAX,
                false => (reported.map(|report| report.1))
                    .fold(slot.progress.heard_at, Instant::max)
                    .as_micros(),
            }
        };
        let contact = Instant::from_micros(self.quorum_max(&latest_contact)).min(self.now);
        let deadline = contact.saturating_add(self.quorum_timeout());
        if self.timers.deadline(Timer::Quorum) < Some(deadline) {
            self.timers.set(Timer::Quorum, deadline);
        }
    }
}
