//! Following: entries of the leader, and what is owed to it, `[Ongaro14 §3.5]`.
//!
//! An append names the entry before its first. If that is here with the same term, everything
//! before agrees too. Entries that are here already stay (a delayed append must not cut off what
//! a later one brought); the first that differs, and all after it, give way. What an append has
//! verified ends with its last entry, and only so far does the leader's commit count.

use super::handle::Refusal;
use super::{Node, Owed, Role};
use crate::configuration::{Encoded, Refused};
use crate::entry::{ENTRY_HEADER_BYTES, EntryKind, split_entry};
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::message::{Append, Reject};
use crate::types::{EntryId, Identity, LogIndex, Round, Term};
use crate::window::NoRoom;

/// Whether the place of an entry is free.
enum Way {
    /// An entry goes there.
    Free,
    /// It is here already.
    Here,
}

impl Node {
    /// Accepts the sender as the leader of this term, unless there is another one, and notes the
    /// round that it is in.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    pub(super) fn recognise(&mut self, sender: Identity, round: Round) -> Result<(), DropReason> {
        if !self.is_following(sender) {
            self.follow_first(sender)?;
        }
        if let Some(owed) = self.owed() {
            owed.round = owed.round.max(round);
        }
        self.mark_heard();
        Ok(())
    }

    pub(super) fn is_following(&self, leader: Identity) -> bool {
        matches!(&self.role, Role::Follower(Some(owed)) if owed.leader == leader)
    }

    /// Follows the first who claims to lead in this term; there is never a second.
    #[inline(never)]
    fn follow_first(&mut self, sender: Identity) -> Result<(), DropReason> {
        match &self.role {
            Role::Leader(_) | Role::Follower(Some(_)) => Err(DropReason::SecondLeader),
            Role::Follower(None) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.follow(sender);
                Ok(())
            }
        }
    }

    pub(super) fn owed(&mut self) -> Option<&mut Owed> {
        match &mut self.role {
            Role::Follower(owed) => owed.as_mut(),
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => None,
        }
    }

    pub(super) fn on_append(
        &mut self,
        memory: &mut [u8],
        sender: Identity,
        append: &Append<'_>,
    ) -> Result<(), Refusal> {
        if self.vault.is_witness() {
            return Err(DropReason::IsWitness.into());
        }
        self.agree(memory, sender, append.prev, append.round)?;
        let (before, mut id) = (self.window.last(), append.prev);
        let is_empty = append.entries.is_empty();
        let mut runs = append.entries.slices().into_iter();
        let taken = runs.try_for_each(|run| self.take(memory, &mut id, run));
        self.conclude(before, is_empty, id.index, append.commit);
        taken
    }

    /// Follows the sender, if its log and this one agree up to `prev`; else it is told.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline(always))]
    pub(super) fn agree(
        &mut self,
        memory: &[u8],
        sender: Identity,
        prev: EntryId,
        round: Round,
    ) -> Result<(), Refusal> {
        if prev.term > self.term() {
            return Err(DropReason::Malformed.into());
        }
        self.recognise(sender, round)?;
        let Some(hint) = self.mismatch(memory, prev)? else {
            return Ok(());
        };
        if prev.index <= self.commit {
            return Err(DropReason::ConflictBelowCommit.into());
        }
        if let Some(owed) = self.owed() {
            let prev = prev.index;
            owed.reject = Some(Reject { prev, hint });
        }
        Err(Refusal::Answered)
    }

    /// Notes up to where the log is the leader's now, and what of it is committed. The log ended with
    /// `before`.
    pub(super) fn conclude(
        &mut self,
        before: EntryId,
        is_empty: bool,
        verified: LogIndex,
        commit: LogIndex,
    ) {
        // Entries that were here already are written, or waiting: no new clock starts for them.
        if self.window.last() != before {
            self.mark_dirty();
        }
        if let Some(owed) = self.owed() {
            // An append that brings nothing new may repeat one whose answer was lost.
            owed.repeat |= !is_empty && verified <= owed.verified_sent;
            owed.verified = owed.verified.max(verified);
        }
        self.commit = self.commit.max(commit.min(verified));
    }

    /// The last entry that may agree, if `prev` is not here.
    pub(super) fn mismatch(&self, memory: &[u8], prev: EntryId) -> Result<Option<EntryId>, Fault> {
        let (last, base) = (self.window.last(), self.window.base());
        if prev == last || prev.index < base.index {
            // What is compacted is committed, and every leader has what is committed.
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

    /// Takes the entries that are new, as far as they fit; `id` is the last that was taken.
    fn take(
        &mut self,
        memory: &mut [u8],
        id: &mut EntryId,
        mut rest: &[u8],
    ) -> Result<(), Refusal> {
        while let Some((header, bytes, after)) = split_entry(rest) {
            // The payload of a hollow one would be missing here for good.
            let is_sound = header.term >= id.term
                && header.term <= self.term()
                && header.kind != EntryKind::Hollow;
            if !is_sound {
                break;
            }
            let next = EntryId::new(id.index.next(), header.term);
            if next.index > self.window.last().index && header.kind != EntryKind::Configuration {
                // Nearly always: as it stands there.
                let appended = self.window.append_one(memory, header.term, bytes);
                appended.map_err(|NoRoom| self.refuse_full())?;
            } else {
                let payload = bytes.get(ENTRY_HEADER_BYTES..).unwrap_or_default();
                self.take_one(memory, next, header.kind, payload)?;
            }
            (*id, rest) = (next, after);
        }
        if rest.is_empty() {
            Ok(())
        } else {
            Err(DropReason::Malformed.into())
        }
    }

    /// Takes one entry: skips it when it is here, makes way for it when another is.
    #[inline(never)]
    pub(super) fn take_one(
        &mut self,
        memory: &mut [u8],
        id: EntryId,
        kind: EntryKind,
        payload: &[u8],
    ) -> Result<(), Refusal> {
        if id.index <= self.window.last().index
            && let Way::Here = self.make_way(memory, id)?
        {
            return Ok(());
        }
        let is_configuration = kind == EntryKind::Configuration;
        if is_configuration {
            self.check_members(payload)?;
        }
        let appended = self.window.append(memory, id.term, kind, payload);
        appended.map_err(|NoRoom| self.refuse_full())?;
        if is_configuration {
            self.adopt_configuration(memory, id.index)?;
        }
        Ok(())
    }

    /// The answer tells the leader how much room there is.
    #[inline(never)]
    fn refuse_full(&mut self) -> Refusal {
        self.events.push(Event::WindowFull);
        Refusal::Answered
    }

    /// Makes way for an entry at an index that the log has: what is here with the same term stays.
    fn make_way(&mut self, memory: &mut [u8], id: EntryId) -> Result<Way, Refusal> {
        if id.index < self.window.base().index {
            return Ok(Way::Here);
        }
        let here = self.window.term(memory, id.index);
        if here.ok_or(Fault::WindowDamaged)? == id.term {
            return Ok(Way::Here);
        }
        // The base is committed, so nothing of an earlier term can follow it either.
        if id.index <= self.commit {
            return Err(DropReason::ConflictBelowCommit.into());
        }
        self.truncate(memory, id.index.previous())?;
        Ok(Way::Free)
    }

    /// Whether this node can hold these members.
    pub(super) fn check_members(&self, payload: &[u8]) -> Result<(), DropReason> {
        match Encoded::decode(payload, self.slots.capacity()) {
            Ok(encoded) if encoded.count > 0 => Ok(()),
            Ok(_) | Err(Refused::Malformed) => Err(DropReason::Malformed),
            Err(Refused::TooLarge) => Err(DropReason::TooManyMembers),
            Err(Refused::Witnesses) => Err(DropReason::WitnessesLeftOut),
        }
    }

    /// Says that nobody can learn here any more what becomes of proposals after `last` of terms before `below`.
    pub(super) fn lose_after(&mut self, last: LogIndex, below: Term) {
        let from = last.next();
        self.events.push(Event::Lost { from, below });
    }

    /// Drops everything after `last`, and takes back a configuration that goes with it.
    fn truncate(&mut self, memory: &mut [u8], last: LogIndex) -> Result<(), Fault> {
        if last < self.commit {
            return Err(self.fail(Fault::CommitOverwritten));
        }
        self.window
            .truncate(memory, last)
            .ok_or(Fault::WindowDamaged)?;
        self.vault.truncate(last);
        self.mark_dirty();
        self.lose_after(last, self.term());
        if let Some(owed) = self.owed() {
            owed.verified = owed.verified.min(last);
            owed.verified_sent = owed.verified_sent.min(last);
        }
        if self.current.index > last {
            self.restore_configuration(memory)?;
            // The leader was heard just now, and that may count for longer again.
            self.mark_heard();
        }
        Ok(())
    }
}
