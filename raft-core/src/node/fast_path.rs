//! The fast path for steady-state replication.
//!
//! It sends and receives two messages (`wire/fast_path.rs`): an `AppendEntries` that directly
//! extends the follower's log, and a response that acknowledges everything sent so far. Anything
//! else falls through, with no state changed, to `handle.rs` and `poll.rs`, which take twice the
//! instructions. A differential test checks that both paths agree.
//!
//! Optimised 64-bit builds inline it into the driver's loop, because calls would add a quarter to
//! its work. It costs 3 KB of flash, and firmware can [leave it out](crate::compiled).
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* holds the uncompacted log, in the fixed-size buffer `memory`.
//! - A *slot* is a member's row in the member table.
//! - A follower's *verified* index is the last one known to match the leader's log.
//! - A *quiet* node is quiescent: its idle group has stopped heartbeats.

use clocks::Instant;
use quorum::{Member, MemberSet, NodeId};

use super::outbox::{Ready, Written};
use super::{Hint, Node, Role, Timer};
use crate::compiled;
use crate::flight::Inflights;
use crate::slot::{AckAge, Flow};
use crate::types::{EntryId, Identity};
use crate::wire::{FastAck, FastAppend};

impl Node {
    /// Whether the fast path may run: the clock has not gone back, every pending write has its
    /// start time, and the node has not stopped.
    fn is_fast_path_allowed(&self, now: Instant) -> bool {
        now >= self.now && !self.write.awaits_clock_reading && self.fault.is_none()
    }

    /// Handles a frame on the fast path. `None` leaves it to the general path.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub(crate) fn try_fast_receive(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        from: NodeId,
        frame: &[u8],
    ) -> Option<()> {
        if !self.is_fast_path_allowed(now) {
            return None;
        }
        match &self.role {
            Role::Follower(_) => {
                self.fast_receive_append(memory, now, from, &FastAppend::read(frame)?)
            }
            Role::Leader(_) => self.fast_receive_ack(memory, now, from, &FastAck::read(frame)?),
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// Handles an append from the current leader that directly extends the log. Accepts all of its
    /// entries or none.
    #[inline(always)]
    fn fast_receive_append(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        from: NodeId,
        append: &FastAppend<'_>,
    ) -> Option<()> {
        let old_last = self.window.last();
        let Role::Follower(Some(follower)) = &mut self.role else {
            return None;
        };
        let extends_log = append.prev == old_last
            && follower.leader == Identity::new(from, append.sender.incarnation)
            && append.sender.term == self.storage.term()
            && append.sender.group == self.storage.group
            && !follower.counts_rounds()
            // A node that cannot campaign, or is quiescent, has no election timer.
            && self.timers.is_set(Timer::Election);
        if !extends_log {
            return None;
        }
        if !append.entries.is_empty() {
            let term = append.sender.term;
            self.window.append_run(memory, append.entries, term)?;
        }
        let end = self.window.last().index;
        let needs_ack = end > follower.verified || append.round > follower.round;
        follower.round = follower.round.max(append.round);
        follower.verified = end;
        // The frame gives the leader's commit index relative to `prev`, which is `old_last`.
        let uncommitted = old_last.index.since(self.commit).cast_signed();
        let newly_committed = uncommitted + i64::from(append.commit_after_prev);
        if newly_committed > 0 {
            self.commit = self.commit.plus(newly_committed.cast_unsigned()).min(end);
        }
        self.now = now;
        self.election.sticky_until = now.saturating_add(self.membership.stickiness);
        self.election.started = now;
        if end > old_last.index {
            self.mark_dirty();
        }
        // `is_idle` caches that there is nothing to send.
        self.sending.is_idle.0 &= !needs_ack;
        Some(())
    }

    /// Handles an acknowledgement that covers everything sent to that follower.
    #[inline(always)]
    fn fast_receive_ack(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        from: NodeId,
        ack: &FastAck,
    ) -> Option<()> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let is_steady = ack.sender.term == self.storage.term()
            && ack.sender.group == self.storage.group
            && ack.round <= leader.round
            && leader.step_down_round.is_none()
            && leader.transfer.is_none()
            && !self.reads.is_waiting()
            && !self.is_quiet()
            && self.membership.witnesses.is_empty();
        let sender = Identity::new(from, ack.sender.incarnation);
        let mut slots = self.slots.iter_mut().enumerate();
        let (position, slot) = slots.find(|(_, slot)| slot.identity == sender)?;
        let progress = &mut slot.progress;
        let Flow::Replicate(flight) = &mut progress.flow else {
            return None;
        };
        if !is_steady || ack.verified.next() != progress.next {
            return None;
        }
        *flight = Inflights::NONE;
        progress.room = ack.room;
        if ack.round > progress.round_acked {
            progress.round_acked = ack.round;
            progress.last_ack = AckAge::Current;
            self.sending.backoff.has_answer = true;
            if let Some(started) = leader.round_starts.start_time(ack.round) {
                progress.heard_at = progress.heard_at.max(started);
            }
        }
        let needs_append =
            ack.verified < self.window.last().index || progress.commit_sent < self.commit;
        if needs_append && let Some(member) = Member::new(position) {
            self.sending.append_due.insert(member);
        }
        self.now = now;
        self.sending.is_idle.0 &= !needs_append;
        if ack.verified > progress.matched {
            progress.matched = ack.verified;
            if ack.verified > self.commit {
                self.sending.is_idle = Hint(false);
                // On a fault the node stops. The general path then handles the frame, and returns
                // the fault.
                self.maybe_commit(memory)
                    .map_err(|fault| self.fail(fault))
                    .ok()?;
            }
        }
        Some(())
    }

    /// Encodes the next frame on the fast path. `None` leaves it to the general path.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub(crate) fn try_fast_send(
        &mut self,
        memory: &[u8],
        now: Instant,
        ready: Ready<'_>,
        buffer: &mut [u8],
    ) -> Option<Written> {
        let is_steady = self.is_fast_path_allowed(now)
            && self.storage.is_term_durable()
            && !self.has_pending_reply();
        let (to, len) = match &self.role {
            Role::Follower(_) if is_steady => self.fast_send_ack(ready, buffer),
            Role::Leader(_) if is_steady => self.fast_send_append(memory, ready, buffer),
            _ => None,
        }?;
        self.now = now;
        // A follower has no appends pending, so it is done. A leader is done when all are sent.
        self.sending.is_idle = Hint(self.sending.append_due.is_empty());
        Some(Written::whole(to, len))
    }

    /// Encodes the pending acknowledgement, unless it must report a rejection, snapshot progress or
    /// a full window.
    #[inline(always)]
    fn fast_send_ack(&mut self, ready: Ready<'_>, buffer: &mut [u8]) -> Option<(NodeId, usize)> {
        let Role::Follower(Some(follower)) = &mut self.role else {
            return None;
        };
        let verified = self.storage.log_durable().at_most(follower.verified);
        let is_due =
            verified.get() > follower.verified_sent || follower.round > follower.round_sent;
        let room = self.window.promised_room();
        let is_plain = follower.reject.is_none() && follower.chunk.is_none() && room > 0;
        if !is_due || !is_plain || !ready.has(follower.leader.node) {
            return None;
        }
        let len = FastAck::write(
            self.storage.sender(),
            verified,
            room,
            follower.round,
            buffer,
        )?;
        follower.verified_sent = follower.verified_sent.max(verified.get());
        follower.round_sent = follower.round;
        follower.room_sent = room;
        follower.resend_ack = false;
        Some((follower.leader.node, len))
    }

    /// Encodes an append for the next follower: all entries that it lacks, or a new commit index or
    /// round.
    #[inline(always)]
    fn fast_send_append(
        &mut self,
        memory: &[u8],
        ready: Ready<'_>,
        buffer: &mut [u8],
    ) -> Option<(NodeId, usize)> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        // Round-robin: the first pending member at or after the cursor, wrapping around.
        let before_cursor = (1_u64 << (self.sending.cursor & 63)).wrapping_sub(1);
        let from_cursor = self
            .sending
            .append_due
            .difference(MemberSet::from_bits(before_cursor));
        let candidates = if from_cursor.is_empty() {
            self.sending.append_due
        } else {
            from_cursor
        };
        let member = candidates.iter().next()?;
        let slot = self.slots.get_mut(member.index())?;
        let progress = &mut slot.progress;
        let Flow::Replicate(flight) = &mut progress.flow else {
            return None;
        };
        let (prev, last) = (progress.next.previous(), self.window.last().index);
        let is_witness = compiled::WITNESSES && slot.standing.is_witness();
        if is_witness || prev < leader.term_start || !ready.has(slot.identity.node) {
            return None;
        }
        let commit_after_prev = self.commit.value().wrapping_sub(prev.value()).cast_signed();
        let mut append = FastAppend {
            sender: self.storage.sender(),
            prev: EntryId::new(prev, self.storage.term()),
            commit_after_prev: i32::try_from(commit_after_prev).ok()?,
            round: leader.round,
            entries: &[],
        };
        let len = if prev < last {
            append.entries = self.window.run_after(memory, prev)?;
            let bytes = u32::try_from(append.entries.len()).ok()?;
            let budget = flight.send_budget(slot.growth.limit(self.config.in_flight));
            if bytes > progress.room.min(slot.capacity.entry_bytes_max).min(budget) {
                return None;
            }
            let len = append.write(buffer)?;
            flight.on_sent(last, bytes);
            progress.room -= bytes;
            progress.next = last.next();
            len
        } else if self.commit > progress.commit_sent || leader.round > progress.round_sent {
            append.write(buffer)?
        } else {
            return None;
        };
        progress.commit_sent = self.commit;
        progress.round_sent = leader.round;
        leader.round_sent_max = leader.round;
        self.sending.append_due.remove(member);
        self.sending.cursor = u8::try_from(member.index() + 1).unwrap_or(0);
        Some((slot.identity.node, len))
    }
}

#[cfg(test)]
mod tests;
