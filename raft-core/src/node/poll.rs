//! Output: each poll builds one message, write or committed entry from the current state.
//!
//! There is no message queue, because a queue must overflow or allocate, and its contents go stale.
//! The node only records what is pending: one bit per member for appends, vote requests and
//! replies, and one acknowledgement for the leader. Batches form while the transport is busy. In
//! return, a caller that wants to see which messages an input caused must drain them after that
//! input.
//!
//! No message is sent until its term is durable. A pre-vote could safely go earlier. But one rule
//! for all messages is cheaper to check, and the write completes long before an election timeout. A
//! leader does send entries before its own write completes, because its own copy counts only
//! afterwards.
//!
//! A *round* is a numbered heartbeat, whose number followers echo. The *window* holds the
//! uncompacted log in the buffer `memory`, and its *base* is the last compacted entry. A *slot* is
//! a member's row in the member table. A leader that *lends* serves compacted entries from its
//! driver's storage.

use quorum::Member;

use super::flow::SentAppend;
use super::outbox::Ready;
use super::{Node, Role};
use crate::compiled;
use crate::durable::{FullRecord, RECORD_VERSION, RecordHeader, Write};
use crate::entry::{Entries, Entry, EntryKind};
use crate::error::Fault;
use crate::event::Event;
use crate::message::{
    Ack, Append, Body, Chunk, ChunkData, PreVote, PreVoteReply, Sender, Transmit, Vote, VoteReply,
};
use crate::slot::{Flow, Replies};
use crate::types::{EntryId, LogIndex, Snapshot};
use crate::window::Window;
use crate::wire::{APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES};

/// Committed work for the application's state machine, in log order.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Committed<'a> {
    /// The next command to apply.
    #[cfg_attr(feature = "serde", serde(borrow))]
    Command(Entry<'a>),
    /// Replace the application's state with this snapshot, which the driver has stored. It covers
    /// all earlier commands that were not delivered.
    Snapshot(Snapshot),
}

impl Node {
    /// Builds the next message in `out`, if there is one. It encodes to at most `frame_bytes`.
    pub(super) fn next_message<'m>(
        &mut self,
        memory: &'m [u8],
        ready: Ready<'_>,
        frame_bytes: usize,
        out: &mut Transmit<'m>,
    ) -> Option<()> {
        // Persist before send: no message leaves until the term is durable.
        if !self.storage.is_term_durable() || self.fault.is_some() {
            return None;
        }
        if self.has_pending_reply() && self.next_reply(memory, ready, out).is_some() {
            return Some(());
        }
        match &self.role {
            Role::Leader(_) => self.next_append(memory, ready, frame_bytes, out),
            Role::Follower(_) => self.next_ack(ready, out),
            Role::PreCandidate(_) | Role::Candidate(_) => self.next_vote_request(ready, out),
        }
    }

    /// The header fields of every message from this node.
    pub(super) const fn sender(&self) -> Sender {
        self.storage.sender()
    }

    #[inline(never)]
    fn next_reply(
        &mut self,
        memory: &[u8],
        ready: Ready<'_>,
        out: &mut Transmit<'_>,
    ) -> Option<()> {
        for member in self.sending.reply_due.iter() {
            let Some(slot) = self.slots.get_mut(member.index()) else {
                continue;
            };
            let to = slot.identity;
            if slot.replies.is_pending() && !ready.has(to.node) {
                continue;
            }
            out.to = to.node;
            let replied = self.storage.reply(&mut slot.replies, to, out);
            if !slot.replies.is_pending() && !self.has_other_pending(member) {
                self.sending.reply_due.remove(member);
            }
            if replied.is_some() {
                return replied;
            }
            if ready.has(to.node) && self.take_other_pending(member, out).is_some() {
                return Some(());
            }
        }
        self.reply_to_non_member(memory, ready, out)
            .or_else(|| self.next_read_request(ready, out))
    }

    /// Whether a ReadIndex reply, `TimeoutNow`, quiescence message or handshake is pending.
    #[inline(never)]
    fn has_other_pending(&self, member: Member) -> bool {
        self.is_read_confirmed(member)
            || self.is_timeout_now_due(member)
            || self.slot(member).is_some_and(|slot| {
                slot.replies.has_quiet_signal() || slot.replies.notice.is_some()
            })
    }

    #[inline(never)]
    fn take_other_pending(&mut self, member: Member, out: &mut Transmit<'_>) -> Option<()> {
        if let Some(reply) = self.take_read_reply(member) {
            out.message.body = Body::ReadReply(reply);
        } else if self.take_timeout_now(member) {
            out.message.body = Body::TimeoutNow;
        } else {
            return self.take_quiet_signal(member, out);
        }
        Some(())
    }

    /// Builds the pending ReadIndex request to the leader.
    fn next_read_request(&mut self, ready: Ready<'_>, out: &mut Transmit<'_>) -> Option<()> {
        let Role::Follower(Some(follower)) = &self.role else {
            return None;
        };
        let to = follower.leader.node;
        if !self.reads.request_due() || !ready.has(to) {
            return None;
        }
        out.message.body = Body::ReadRequest(self.take_read_request()?);
        out.to = to;
        Some(())
    }

    /// Builds the acknowledgement to the leader. Rounds are acknowledged at once, entries only when
    /// they are durable.
    fn next_ack(&mut self, ready: Ready<'_>, out: &mut Transmit<'_>) -> Option<()> {
        let is_due = self.has_pending_ack();
        let Role::Follower(Some(follower)) = &mut self.role else {
            return None;
        };
        if !is_due || !ready.has(follower.leader.node) {
            return None;
        }
        let verified = self.storage.log_durable().at_most(follower.verified);
        let room = self.window.promised_room();
        if room == 0 && self.window.base().index < self.delivered {
            self.events.push(Event::WindowFull);
        }
        follower.verified_sent = follower.verified_sent.max(verified.get());
        follower.round_sent = follower.round;
        follower.room_sent = room;
        follower.resend_ack = false;
        let (reject, chunk) = (follower.reject.take(), follower.chunk.take());
        let ack = Ack::from_durable(verified, follower.round, room, reject, chunk);
        (out.to, out.message.body) = (follower.leader.node, Body::Ack(ack));
        Some(())
    }

    #[inline(never)]
    fn next_vote_request(&mut self, ready: Ready<'_>, out: &mut Transmit<'_>) -> Option<()> {
        let is_ready = |member: &Member| {
            let slot = self.slots.get(member.index());
            slot.is_some_and(|slot| ready.has(slot.identity.node))
        };
        let member = self.sending.vote_request_due.iter().find(is_ready)?;
        self.sending.vote_request_due.remove(member);
        out.to = self.slot(member)?.identity.node;
        let last = self.window.last();
        out.message.body = match self.role {
            Role::PreCandidate(_) => Body::PreVote(PreVote {
                last,
                attempt: self.pre_vote_attempt,
            }),
            Role::Candidate(ref votes) => Body::Vote(Vote {
                last,
                is_transfer: votes.is_transfer,
            }),
            Role::Follower(_) | Role::Leader(_) => return None,
        };
        Some(())
    }

    /// Builds the next append or snapshot chunk, starting after the member that was served last.
    fn next_append<'m>(
        &mut self,
        memory: &'m [u8],
        ready: Ready<'_>,
        frame_bytes: usize,
        out: &mut Transmit<'m>,
    ) -> Option<()> {
        if self.sending.append_due.is_empty() {
            return None;
        }
        let mut position = usize::from(self.sending.cursor);
        for _ in 0..self.slots.len() {
            let Some(slot) = self.slots.get(position).or_else(|| {
                position = 0;
                self.slots.first()
            }) else {
                break;
            };
            let (member, to) = (Member::new(position)?, slot.identity.node);
            position += 1;
            if !self.sending.append_due.contains(member) || !ready.has(to) {
                continue;
            }
            out.to = to;
            let sent = self.build_append(memory, member, frame_bytes, out);
            if sent.is_some() {
                self.sending.cursor = u8::try_from(position).unwrap_or(0);
                return sent;
            }
            self.sending.append_due.remove(member);
        }
        None
    }

    fn build_append<'m>(
        &mut self,
        memory: &'m [u8],
        member: Member,
        frame_bytes: usize,
        out: &mut Transmit<'m>,
    ) -> Option<()> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let (round, term_start) = (leader.round, leader.term_start);
        let (base, last) = (self.window.base(), self.window.last());
        let slot = self.slots.get_mut(member.index())?;
        let (is_witness, entry_bytes_max) = (slot.is_witness(), slot.capacity.entry_bytes_max);
        let progress = &mut slot.progress;
        if !is_witness {
            progress.maybe_catch_up(base.index, compiled::LENDING && self.config.lends);
        }
        if is_witness || matches!(progress.flow, Flow::Snapshot { .. } | Flow::Fetch { .. }) {
            return self.build_catch_up(memory, member, frame_bytes, out);
        }
        let budget = progress.send_budget(slot.growth.limit(self.config.in_flight))?;
        let prev = progress.next.previous();
        // All entries from the leader's first one on have the current term.
        let prev_term = if prev < term_start {
            self.window.term(memory, prev)?
        } else {
            self.storage.term()
        };
        let prev = EntryId::new(prev, prev_term);
        let (mut end, mut entries, mut is_trial) = (prev.index, Entries::EMPTY, false);
        if end < last.index && budget > 0 {
            // A member's limit on one entry is also its limit on all entries in a frame.
            let room = progress.room.min(entry_bytes_max).min(budget);
            let frame_room = frame_bytes.saturating_sub(APPEND_HEADER_BYTES);
            (end, entries) = self
                .window
                .longest_run(memory, end, frame_room.min(room as usize))?;
            if end == prev.index
                && room > 0
                && round > progress.round_sent
                && let Some(entry) =
                    trial_entry(&self.window, memory, end, frame_room.min(budget as usize))
            {
                (end, entries, is_trial) = (end.next(), entry, true);
            }
        }
        let commit = self.commit.min(end);
        let bytes = u32::try_from(entries.len()).unwrap_or(u32::MAX);
        progress.on_sent(&SentAppend {
            prev: prev.index,
            end,
            commit,
            round,
            bytes: (!is_trial).then_some(bytes),
        })?;
        if end == last.index {
            // The whole log has been sent.
            self.sending.append_due.remove(member);
        }
        leader.round_sent_max = round;
        out.message.body = Body::Append(Append {
            prev,
            commit,
            round,
            entries,
        });
        Some(())
    }

    /// Builds the message for a witness, or for a follower that needs compacted entries.
    #[inline(never)]
    fn build_catch_up<'m>(
        &mut self,
        memory: &'m [u8],
        member: Member,
        frame_bytes: usize,
        out: &mut Transmit<'m>,
    ) -> Option<()> {
        let slot = self.slot(member)?;
        if slot.is_witness() {
            return self.append_to_witness(memory, member, frame_bytes, out);
        }
        match slot.progress.flow {
            Flow::Snapshot { sent: false, .. } => {
                self.build_chunk(memory, member, frame_bytes, out)
            }
            _ => self.catch_up_heartbeat(member, out),
        }
    }

    fn build_chunk<'m>(
        &mut self,
        memory: &'m [u8],
        member: Member,
        frame_bytes: usize,
        out: &mut Transmit<'m>,
    ) -> Option<()> {
        let Role::Leader(leader) = &mut self.role else {
            return None;
        };
        let (round, snapshot) = (leader.round, self.snapshot);
        let configuration = self.window.base_configuration(memory);
        let overhead = CHUNK_HEADER_BYTES + configuration.len();
        let slot = self.slots.get_mut(member.index())?;
        let frame = slot.capacity.entry_bytes_max as usize + APPEND_HEADER_BYTES;
        let room = frame.min(frame_bytes).saturating_sub(overhead);
        if room == 0 {
            self.events.push(Event::SnapshotFrameTooSmall);
            return None;
        }
        let progress = &mut slot.progress;
        let Flow::Snapshot {
            index,
            offset,
            sent,
            ..
        } = &mut progress.flow
        else {
            return None;
        };
        if *index != snapshot.last.index {
            (*index, *offset) = (snapshot.last.index, 0);
        }
        *sent = true;
        let offset = (*offset).min(snapshot.size);
        let len = snapshot.size.saturating_sub(offset);
        let len = u32::try_from(len)
            .unwrap_or(u32::MAX)
            .min(u32::try_from(room).unwrap_or(u32::MAX));
        progress.round_sent = round;
        leader.round_sent_max = round;
        self.note_chunk_sent(member);
        let data = ChunkData::Wanted(len);
        out.message.body = Body::Chunk(Chunk {
            snapshot,
            configuration,
            round,
            offset,
            data,
        });
        Some(())
    }

    #[inline]
    pub(crate) fn poll_persist<'m>(&'m mut self, memory: &'m [u8]) -> Option<Write<'m>> {
        // Most calls end here: every change that needs a write calls `mark_dirty`.
        self.dirty_since?;
        let last = self.window.last().index;
        if self.storage.has_write_in_flight()
            || self.fault.is_some()
            || !self.storage.is_dirty(last)
        {
            return None;
        }
        let (after, full_record, configuration) = if self.storage.needs_full_record() {
            let configuration = self.window.base_configuration(memory);
            let full_record = FullRecord {
                snapshot: self.snapshot,
                configuration_len: u16::try_from(configuration.len()).ok()?,
                is_witness: self.storage.is_witness(),
            };
            (self.window.base().index, Some(full_record), configuration)
        } else {
            (self.storage.log_durable().get(), None, &[][..])
        };
        let entries = self.window.entries(memory, after, last)?;
        let header = RecordHeader {
            version: RECORD_VERSION,
            group: self.storage.group,
            identity: self.storage.identity,
            hard: self.storage.hard(),
            commit: self.commit,
            full_record,
            after,
            entries_len: u32::try_from(entries.len()).ok()?,
        };
        Some(Write {
            storage: &mut self.storage,
            header,
            last,
            configuration,
            entries,
        })
    }

    /// The next command that is committed and locally durable, or the snapshot that precedes it.
    // Called for every entry. Inlining keeps the large result in registers.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub(crate) fn poll_committed<'m>(&mut self, memory: &'m [u8]) -> Option<Committed<'m>> {
        if self.delivered >= self.commit || self.fault.is_some() {
            return None;
        }
        let deliverable = self.deliverable();
        if self.delivered < self.window.base().index {
            if deliverable < self.window.base().index {
                return None;
            }
            self.delivered = self.window.base().index;
            // A witness has no state machine to restore.
            if !self.storage.is_witness() {
                return Some(Committed::Snapshot(self.snapshot));
            }
        }
        while self.delivered < deliverable {
            let index = self.delivered.next();
            let Some(entry) = self.window.entry(memory, index) else {
                self.fail(Fault::WindowDamaged);
                return None;
            };
            self.delivered = index;
            if entry.kind == EntryKind::Command {
                return Some(Committed::Command(entry));
            }
        }
        None
    }
}

/// The entry after `after`, if it is at most `bytes_max` long.
///
/// It is sent once per round to a follower that has some free space but not enough. Refusing the
/// entry makes the follower emit `WindowFull`, without which it would never compact.
#[inline(never)]
fn trial_entry<'m>(
    window: &Window,
    memory: &'m [u8],
    after: LogIndex,
    bytes_max: usize,
) -> Option<Entries<'m>> {
    let one = window.entries(memory, after, after.next())?;
    (one.len() <= bytes_max).then_some(one)
}

impl crate::durable::StorageState {
    /// The header fields of every message from this node.
    pub(super) const fn sender(&self) -> Sender {
        Sender {
            group: self.group,
            incarnation: self.identity.incarnation,
            term: self.term(),
        }
    }

    /// Builds one pending vote or pre-vote reply. A vote reply stays pending until the vote is
    /// durable.
    pub(super) fn reply(
        &self,
        replies: &mut Replies,
        to: crate::types::Identity,
        out: &mut Transmit<'_>,
    ) -> Option<()> {
        if let Some(is_granted) = replies.pre_vote.take() {
            out.message.body = Body::PreVoteReply(PreVoteReply {
                attempt: core::mem::take(&mut replies.attempt),
                is_granted,
                removed_at: None,
            });
            return Some(());
        }
        if replies.vote && self.hard_durable().get() == self.hard() {
            replies.vote = false;
            let reply = VoteReply::from_durable(self.hard_durable(), to);
            out.message.body = Body::VoteReply(reply);
            return Some(());
        }
        None
    }
}
