//! Log replication on the follower: handling `AppendEntries`, `[Ongaro14 §3.5]`.
//!
//! If the log has the append's `prev` entry with the same term, it matches up to there. Entries
//! that are already present are kept, so a delayed append cannot truncate what a later one added.
//! The first conflicting entry and all after it are removed. An append verifies the log only up to
//! its own last entry, so the leader's commit index is capped at that entry.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* holds the uncompacted log in the buffer `memory`, and its *base* is the last
//!   compacted entry.
//! - The *stickiness period* is how long a node refuses votes after it has heard from a leader.
//! - A follower's *verified* index is the last one known to match the leader's log.

use super::handle::Refusal;
use super::{FollowerState, Node, Role};
use crate::configuration::{Encoded, Refused};
use crate::entry::{ENTRY_HEADER_BYTES, EntryKind, split_entry};
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::message::{Append, Reject};
use crate::types::{EntryId, Identity, LogIndex, Round, Term};
use crate::window::NoRoom;

/// What to do with a received entry whose index is already in the log.
enum Overlap {
    /// Append it: the conflicting entries were removed.
    Truncated,
    /// Skip it: the log already has it.
    Duplicate,
}

impl Node {
    /// Accepts the sender as the leader of this term, unless there is another, and records its
    /// round.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    pub(super) fn accept_leader(
        &mut self,
        sender: Identity,
        round: Round,
    ) -> Result<(), DropReason> {
        if !self.is_following(sender) {
            self.follow_first_claimant(sender)?;
        }
        if let Some(follower) = self.follower()
            && round > follower.round
        {
            follower.round = round;
            if follower.counts_rounds() {
                self.count_round();
            }
        }
        self.mark_leader_heard();
        Ok(())
    }

    pub(super) fn is_following(&self, leader: Identity) -> bool {
        matches!(&self.role, Role::Follower(Some(follower)) if follower.leader == leader)
    }

    /// Follows the first node that claims to lead in this term. A second claim is dropped.
    #[inline(never)]
    fn follow_first_claimant(&mut self, sender: Identity) -> Result<(), DropReason> {
        match &self.role {
            Role::Leader(_) | Role::Follower(Some(_)) => Err(DropReason::SecondLeader),
            Role::Follower(None) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.follow(sender);
                Ok(())
            }
        }
    }

    pub(super) fn follower(&mut self) -> Option<&mut FollowerState> {
        match &mut self.role {
            Role::Follower(follower) => follower.as_mut(),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        }
    }

    pub(super) fn on_append(
        &mut self,
        memory: &mut [u8],
        sender: Identity,
        append: &Append<'_>,
    ) -> Result<(), Refusal> {
        if self.storage.is_witness() {
            return Err(DropReason::IsWitness.into());
        }
        self.check_prev(memory, sender, append.prev, append.round)?;
        let (before, mut id) = (self.window.last(), append.prev);
        let is_empty = append.entries.is_empty();
        let mut runs = append.entries.slices().into_iter();
        let result = runs.try_for_each(|run| self.accept_entries(memory, &mut id, run));
        self.finish_append(before, is_empty, id.index, append.commit);
        result
    }

    /// The consistency check: follows the sender, and queues a rejection unless the logs match at
    /// `prev`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    pub(super) fn check_prev(
        &mut self,
        memory: &[u8],
        sender: Identity,
        prev: EntryId,
        round: Round,
    ) -> Result<(), Refusal> {
        if prev.term > self.term() {
            return Err(DropReason::Malformed.into());
        }
        self.accept_leader(sender, round)?;
        let Some(hint) = self.conflict_hint(memory, prev)? else {
            return Ok(());
        };
        if prev.index <= self.commit {
            return Err(DropReason::ConflictBelowCommit.into());
        }
        if let Some(follower) = self.follower() {
            let prev = prev.index;
            follower.reject = Some(Reject { prev, hint });
        }
        Err(Refusal::ReplyQueued)
    }

    /// Updates the verified and commit indexes after an append. `before` is the log's last entry
    /// from before the append.
    pub(super) fn finish_append(
        &mut self,
        before: EntryId,
        is_empty: bool,
        verified: LogIndex,
        commit: LogIndex,
    ) {
        // Duplicate entries are already written or pending, so they start no write timeout.
        if self.window.last() != before {
            self.mark_dirty();
        }
        if let Some(follower) = self.follower() {
            // A duplicate append may mean that its acknowledgement was lost.
            follower.resend_ack |= !is_empty && verified <= follower.verified_sent;
            follower.verified = follower.verified.max(verified);
        }
        self.commit = self.commit.max(commit.min(verified));
    }

    /// If the log does not contain `prev`, returns the conflict hint: the last entry that may
    /// match.
    pub(super) fn conflict_hint(
        &self,
        memory: &[u8],
        prev: EntryId,
    ) -> Result<Option<EntryId>, Fault> {
        let (last, base) = (self.window.last(), self.window.base());
        if prev == last || prev.index < base.index {
            // Compacted entries are committed, and every leader has all committed entries.
            return Ok(None);
        }
        if prev.index > last.index {
            return Ok(Some(last));
        }
        let term = self
            .window
            .term(memory, prev.index)
            .ok_or(Fault::WindowDamaged)?;
        if term == prev.term {
            return Ok(None);
        }
        let before = prev.index.previous();
        let hint = self
            .window
            .last_with_term_at_most(memory, before, prev.term);
        Ok(Some(hint.ok_or(Fault::WindowDamaged)?))
    }

    /// Appends the new entries, as many as fit. Advances `last_accepted` past each one.
    fn accept_entries(
        &mut self,
        memory: &mut [u8],
        last_accepted: &mut EntryId,
        mut rest: &[u8],
    ) -> Result<(), Refusal> {
        while let Some((header, bytes, after)) = split_entry(rest) {
            // Only a witness may accept a `Hollow` entry, whose payload was stripped. Any other
            // member would never get the payload.
            let is_valid = header.term >= last_accepted.term
                && header.term <= self.term()
                && header.kind != EntryKind::Hollow;
            if !is_valid {
                break;
            }
            let next = EntryId::new(last_accepted.index.next(), header.term);
            if next.index > self.window.last().index && header.kind != EntryKind::Configuration {
                // The common case: copy the entry as it is encoded.
                let appended = self.window.append_encoded(memory, header.term, bytes);
                appended.map_err(|NoRoom| self.refuse_full())?;
            } else {
                let payload = bytes.get(ENTRY_HEADER_BYTES..).unwrap_or_default();
                self.accept_entry(memory, next, header.kind, payload)?;
            }
            (*last_accepted, rest) = (next, after);
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(DropReason::Malformed.into())
        }
    }

    /// Appends one entry, after truncating a conflicting suffix. Skips an entry that is present.
    #[inline(never)]
    pub(super) fn accept_entry(
        &mut self,
        memory: &mut [u8],
        id: EntryId,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        if id.index <= self.window.last().index
            && let Overlap::Duplicate = self.resolve_conflict(memory, id)?
        {
            return Ok(());
        }
        let is_configuration = kind == EntryKind::Configuration;
        if is_configuration {
            self.check_configuration(payload)?;
        }
        let appended = self.window.append(memory, id.term, kind, payload);
        appended.map_err(|NoRoom| self.refuse_full())?;
        if is_configuration {
            self.adopt_configuration(memory, id.index)?;
        }
        Ok(())
    }

    /// Refuses an entry that does not fit. The acknowledgement reports the free space.
    #[inline(never)]
    fn refuse_full(&mut self) -> Refusal {
        self.events.push(Event::WindowFull);
        Refusal::ReplyQueued
    }

    /// Compares a received entry with the one at its index, and truncates the log on a conflict.
    fn resolve_conflict(&mut self, memory: &mut [u8], id: EntryId) -> Result<Overlap, Refusal> {
        if id.index < self.window.base().index {
            return Ok(Overlap::Duplicate);
        }
        let local_term = self.window.term(memory, id.index);
        if local_term.ok_or(Fault::WindowDamaged)? == id.term {
            return Ok(Overlap::Duplicate);
        }
        // The base is committed, so this also rejects a conflict with the base.
        if id.index <= self.commit {
            return Err(DropReason::ConflictBelowCommit.into());
        }
        self.truncate(memory, id.index.previous())?;
        Ok(Overlap::Truncated)
    }

    /// Checks that an encoded configuration is valid and that this node can hold it.
    pub(super) fn check_configuration(&self, payload: &[u8]) -> Result<(), DropReason> {
        match Encoded::decode(payload, self.slots.capacity()) {
            Ok(encoded) if encoded.count > 0 => Ok(()),
            Ok(_) | Err(Refused::Malformed) => Err(DropReason::Malformed),
            Err(Refused::TooLarge) => Err(DropReason::TooManyMembers),
            Err(Refused::Witnesses) => Err(DropReason::WitnessesLeftOut),
        }
    }

    /// Reports that the outcome of proposals after `last`, from terms before `before_term`, can no
    /// longer be learned on this node.
    pub(super) fn report_unknown_outcomes(&mut self, last: LogIndex, before_term: Term) {
        let (from, below) = (last.next(), before_term);
        self.events.push(Event::Lost { from, below });
    }

    /// Removes all entries after `last`, and reverts the configuration if its entry is among them.
    fn truncate(&mut self, memory: &mut [u8], last: LogIndex) -> Result<(), Fault> {
        if last < self.commit {
            return Err(self.fail(Fault::CommitOverwritten));
        }
        self.window
            .truncate(memory, last)
            .ok_or(Fault::WindowDamaged)?;
        self.storage.truncate(last);
        self.mark_dirty();
        self.report_unknown_outcomes(last, self.term());
        if let Some(follower) = self.follower() {
            follower.verified = follower.verified.min(last);
            follower.verified_sent = follower.verified_sent.min(last);
        }
        if self.membership.index > last {
            self.restore_configuration(memory)?;
            // The leader was just heard from, and the restored stickiness period may be longer.
            self.mark_leader_heard();
        }
        Ok(())
    }
}
