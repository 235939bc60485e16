//! One append for all caught-up followers, on a shared channel such as radio, CAN or multicast.
//!
//! Broadcasting an ordinary append would not work. Lagging followers would all reject every frame
//! of a pipeline, at once and on the same channel, and a node with a different configuration could
//! respond as the wrong member.
//!
//! So a broadcast lists its recipients, which all expect the same next entry, and counts as sent to
//! each of them. Recipients are identified by position in the configuration that is active at
//! `prev`. A node that has `prev` has the same log up to it, and therefore the same positions (Log
//! Matching, `[Ongaro14 §3.5]`). A node that is not listed, or lacks `prev`, does not respond.
//! Responses are unicast.
//!
//! To detect loss, a follower is listed only if it has acknowledged the previous round, or the
//! latest round sent to it. A follower that missed a frame therefore gets the next heartbeat by
//! unicast, rejects it, and catches up as usual. A lost frame costs one heartbeat interval.
//!
//! Internally a broadcast is an append plus a member set, so no other module handles it. It takes
//! O(members) work, one frame and no extra state.
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* holds the uncompacted log, in the buffer `memory`.
//! - A *slot* is a member's row in the member table.
//! - `ready` selects the members that the transport can send to now.

use clocks::Instant;
use quorum::{Member, MemberSet, NodeId};

use super::flow::SentAppend;
use super::outbox::Ready;
use super::{Node, Role};
use crate::entry::Entries;
use crate::error::Fault;
use crate::event::DropReason;
use crate::message::{Append, Body, Broadcast};
use crate::slot::Flow;
use crate::types::{EntryId, Identity, LogIndex, Round};
use crate::wire::broadcast_header_bytes;

impl Node {
    /// Builds an append for two or more followers, if one is due.
    #[inline(never)]
    pub(crate) fn poll_broadcast<'m>(
        &mut self,
        memory: &'m [u8],
        now: Instant,
        ready: Ready<'_>,
    ) -> Option<Broadcast<'m>> {
        self.observe_time(now);
        // No further checks: a leader's term is durable, and a stopped node has nothing pending.
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let (round, term_start) = (leader.round, leader.term_start);
        let (next, caught_up) = self.caught_up(round, ready)?;
        let (prev, last) = (next.previous(), self.window.last().index);
        // Positions identify members only if the active configuration is at or before `prev`.
        if prev < self.window.base().index || prev < self.membership.index {
            return None;
        }
        let prev_term = if prev < term_start {
            self.window.term(memory, prev)?
        } else {
            self.storage.term()
        };
        let (end, entries) = if prev < last {
            let (end, entries) = self.entries_for_all(memory, prev, caught_up)?;
            if end == prev {
                // A follower has no room. Leave that to unicast.
                return None;
            }
            (end, entries)
        } else {
            (prev, Entries::EMPTY)
        };
        let commit = self.commit.min(end);
        let members: MemberSet = caught_up
            .iter()
            .filter(|member| end > prev || self.is_update_due(*member, commit, round))
            .collect();
        if members.len() < 2 {
            return None;
        }
        let prev = EntryId::new(prev, prev_term);
        let append = Append {
            prev,
            commit,
            round,
            entries,
        };
        self.mark_sent(members, &append, end);
        let message = self.sender().with_body(Body::Append(append));
        Some(Broadcast { members, message })
    }

    /// The highest `next` index among ready, responsive followers with a pending append, and the
    /// followers that are at it.
    fn caught_up(&self, round: Round, ready: Ready<'_>) -> Option<(LogIndex, MemberSet)> {
        let next_if_eligible = |member: Member| {
            let slot = self.slot(member)?;
            let acked = slot.progress.round_acked;
            // The previous round may have been a request to quiesce, which is never acknowledged.
            // So the latest round sent to this follower also counts.
            let is_responsive = acked.next() >= round || acked >= slot.progress.round_sent;
            let is_caught_up = matches!(slot.progress.flow, Flow::Replicate(_)) && is_responsive;
            (is_caught_up && ready.has(slot.identity.node)).then_some(slot.progress.next)
        };
        // Witnesses get their own appends, without payloads.
        let due = self
            .sending
            .append_due
            .difference(self.membership.witnesses);
        let next = due.iter().filter_map(next_if_eligible).max()?;
        let caught_up = due
            .iter()
            .filter(|member| next_if_eligible(*member) == Some(next));
        Some((next, caught_up.collect()))
    }

    /// The entries after `prev` that fit in one frame and within every recipient's free space and
    /// in-flight limit.
    fn entries_for_all<'m>(
        &self,
        memory: &'m [u8],
        prev: LogIndex,
        members: MemberSet,
    ) -> Option<(LogIndex, Entries<'m>)> {
        let rooms = members.iter().filter_map(|member| {
            let slot = self.slot(member)?;
            let Flow::Replicate(flight) = &slot.progress.flow else {
                return None;
            };
            let budget = flight.send_budget(slot.growth.limit(self.config.in_flight));
            Some(slot.progress.room.min(budget))
        });
        let room = rooms.min()?;
        let header = broadcast_header_bytes(members);
        let frame = self.config.frame_bytes_max.saturating_sub(header);
        let room = usize::try_from(room).unwrap_or(usize::MAX).min(frame);
        self.window.longest_run(memory, prev, room)
    }

    /// Whether this commit index or round has not been sent to the member yet.
    fn is_update_due(&self, member: Member, commit: LogIndex, round: Round) -> bool {
        self.slot(member).is_some_and(|slot| {
            commit > slot.progress.commit_sent || round > slot.progress.round_sent
        })
    }

    /// Updates each recipient's progress as if the append had been sent by unicast.
    fn mark_sent(&mut self, members: MemberSet, append: &Append<'_>, end: LogIndex) {
        let bytes = u32::try_from(append.entries.len()).unwrap_or(u32::MAX);
        for member in members.iter() {
            let Some(slot) = self.slot_mut(member) else {
                continue;
            };
            slot.progress.on_sent(&SentAppend {
                prev: append.prev.index,
                end,
                commit: append.commit,
                round: append.round,
                bytes: Some(bytes),
            });
        }
        if end == self.window.last().index {
            // The whole log has been sent.
            self.sending.append_due = self.sending.append_due.difference(members);
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.round_sent_max = append.round;
        }
    }

    /// Handles a broadcast as an ordinary append, if this node is one of its recipients.
    #[inline(never)]
    pub(crate) fn handle_broadcast(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        from: NodeId,
        broadcast: &Broadcast<'_>,
    ) -> Result<(), Fault> {
        self.check_alive()?;
        self.observe_time(now);
        let message = &broadcast.message;
        if let Err(reason) = self.check_sender(from, message) {
            self.drop_message(from, reason);
            return Ok(());
        }
        let Body::Append(append) = &message.body else {
            self.drop_message(from, DropReason::Malformed);
            return Ok(());
        };
        let sender = Identity::new(from, message.incarnation);
        if message.term > self.term() && !self.on_higher_term(sender, message) {
            return Ok(());
        }
        if !self.is_recipient(memory, broadcast.members, append)? {
            // Do not respond, but the frame still shows that the leader is alive.
            if message.term == self.term() && self.is_following(sender) {
                self.mark_leader_heard();
            }
            return Ok(());
        }
        if message.term < self.term() {
            self.on_lower_term(sender, message);
            return Ok(());
        }
        let result = self.on_append(memory, sender, append);
        result.or_else(|refusal| self.report_refusal(from, refusal))
    }

    /// Whether this node is a recipient and its log matches at `prev`. The active configuration
    /// must be at or before `prev`, as on the sender, so that both nodes number the members alike.
    fn is_recipient(
        &self,
        memory: &[u8],
        members: MemberSet,
        append: &Append<'_>,
    ) -> Result<bool, Fault> {
        let is_listed = self.membership.me.is_some_and(|me| members.contains(me));
        let has_same_members = self.membership.index <= append.prev.index;
        Ok(is_listed && has_same_members && self.conflict_hint(memory, append.prev)?.is_none())
    }
}
