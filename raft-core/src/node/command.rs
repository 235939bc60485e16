//! Calls from the application: `propose` and `campaign`. A refused proposal changes no state.
//!
//! The *window* holds the uncompacted log, in the fixed-size buffer `memory`. A *quiet* node is
//! quiescent: its idle group has stopped heartbeats.

use clocks::Instant;
use quorum::MemberSet;

use super::quiescence::WakeReason;
use super::{Node, Role};
use crate::entry::{ENTRY_HEADER_BYTES, EntryKind};
use crate::error::{CampaignError, ProposeError};
use crate::types::EntryId;

impl Node {
    // Called for every entry. Inlining keeps the large result in registers.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub(crate) fn propose(
        &mut self,
        memory: &mut [u8],
        payload: &[u8],
    ) -> Result<EntryId, ProposeError> {
        self.check_alive().map_err(ProposeError::Faulted)?;
        if !self.is_leader() {
            return Err(ProposeError::NotLeader {
                leader: self.leader,
            });
        }
        if let Some(to) = self.transferring_to() {
            return Err(ProposeError::Transferring { to });
        }
        let size = ENTRY_HEADER_BYTES.saturating_add(payload.len());
        // An entry that fits now also fits in an empty window, so that needs no separate check.
        if size > self.limits.entry_bytes_max as usize || !self.window.has_room_for_proposal(size) {
            return Err(self.size_error(payload));
        }
        // `u32::MAX` means that there is no limit.
        if self.limits.uncommitted_bytes_max < u32::MAX {
            self.check_uncommitted(memory, size, self.limits.uncommitted_bytes_max)?;
        }
        let term = self.term();
        self.window
            .append(memory, term, EntryKind::Command, payload)
            .map_err(|_| ProposeError::Full)?;
        self.mark_dirty_without_now();
        self.sending.append_due = self.peers();
        if self.is_quiet() {
            self.wake_up(WakeReason::UntimedCall);
        }
        Ok(self.window.last())
    }

    /// The error for a payload that does not fit.
    #[inline(never)]
    fn size_error(&self, payload: &[u8]) -> ProposeError {
        let payload_bytes_max = self.payload_bytes_max();
        if payload.len() > payload_bytes_max {
            ProposeError::TooLarge { payload_bytes_max }
        } else {
            ProposeError::Full
        }
    }

    /// The longest payload that fits the window and one frame of every member that may lead.
    pub(crate) fn payload_bytes_max(&self) -> usize {
        let entry = self.limits.entry_bytes_max as usize;
        entry.saturating_sub(ENTRY_HEADER_BYTES)
    }

    /// Starts a pre-vote now if this node may campaign, or repeats the requests of a running
    /// election.
    pub(crate) fn campaign(&mut self, now: Instant) -> Result<(), CampaignError> {
        self.check_alive()?;
        if self.is_witness() {
            return Err(CampaignError::Witness);
        }
        self.observe_time(now);
        if let Role::PreCandidate(votes) | Role::Candidate(votes) = &mut self.role {
            // A voter that refused because it had a leader may have lost that leader since.
            votes.refused = MemberSet::EMPTY;
            self.resend_vote_requests();
            return Ok(());
        }
        // A node that has just heard from a leader does not vote even for itself, because the
        // leader's lease relies on that.
        let may_campaign = self.is_electable() && !self.is_sticky();
        if may_campaign && !self.write.is_stalled {
            self.arm_election();
            self.become_pre_candidate();
            // If the log has no room for a leader's first entry, this node is still a follower, and
            // must leave quiescence.
            self.wake_up(WakeReason::Activity);
        }
        Ok(())
    }

    /// Campaigns without waiting for the stickiness period, if this node is the only member.
    pub(crate) fn resume_alone(&mut self, now: Instant) {
        let is_alone = self.slots.len() == 1 && self.is_voter();
        // With any other vote, this node has not led its term, and that term's leader may live.
        if is_alone && self.storage.vote() == Some(self.storage.identity) {
            self.election.sticky_until = self.now;
            // After a refusal, the election timeout applies.
            let _ = self.campaign(now);
        }
    }

    /// Whether this node leads and has committed an entry of its own term.
    pub(crate) fn is_established(&self) -> bool {
        match &self.role {
            Role::Leader(leader) => self.commit >= leader.term_start,
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }
}
