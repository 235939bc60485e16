//! Log replication on the leader: acknowledgements, commitment and check-quorum.
//!
//! The leader tracks `matched` and `next` for each follower. It probes with one append at a time
//! until it finds where the logs match, and then pipelines.
//!
//! Only entries of the leader's own term are committed by counting replicas; earlier entries commit
//! with them. Counting older entries could commit one that a later leader overwrites,
//! `[Ongaro14 §3.6.2]` (figure 8). The leader's own copy counts once it is durable.
//!
//! A leader steps down if no quorum responds for an election timeout (check-quorum). Otherwise a
//! leader that can send but not receive would block the group.
//!
//! A *round* is a numbered heartbeat, whose number followers echo. The *window* holds the
//! uncompacted log in the buffer `memory`, and its *base* is the last compacted entry. The
//! *stickiness period* is how long a node refuses votes after it has heard from a leader. A *slot*
//! is a member's row in the member table.

use clocks::Duration;
use quorum::{Joint, Member, MemberSet};

use super::handle::Refusal;
use super::quiescence::WakeReason;
use super::witness::witness_bytes;
use super::{LeaderState, Node, Role, Timer};
use crate::compiled;
use crate::entry::EntryKind;
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::flight::{Growth, Inflights};
use crate::message::{Ack, Reject};
use crate::slot::{AckAge, Flow, Notice, Progress, Slot, Slots, find, find_identity};
use crate::types::{Identity, LogIndex, Term};

impl Node {
    pub(super) fn become_leader(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        let first = self.window.last().index.next();
        if !self.append_first_entry(memory)? {
            // Not expected: there was room when the campaign began, and nothing was appended since.
            self.become_follower();
            self.events.push(Event::NoRoomToCampaign);
            return Ok(());
        }
        self.mark_dirty();
        let now = self.now;
        self.apply_backoff();
        self.enter_leader_role(first);
        self.set_leader(Some(self.config.id));
        self.timers.clear(Timer::Election);
        for slot in self.slots.iter_mut() {
            slot.progress = Progress::unknown(first, now);
            slot.overtaken.0 = 0;
            slot.growth = Growth::default();
        }
        self.sending.vote_request_due = MemberSet::EMPTY;
        self.incoming = None;
        self.mark_own_progress();
        self.sending.append_due = self.peers();
        self.arm_heartbeat();
        self.timers
            .set(Timer::Quorum, now.saturating_add(self.quorum_timeout()));
        Ok(())
    }

    /// Not inlined, because `LeaderState` is large and the caller needs much stack itself.
    #[inline(never)]
    fn enter_leader_role(&mut self, first: LogIndex) {
        self.change_role(Role::Leader(LeaderState::new(first, self.now)));
    }

    /// Appends the leader's first entry, usually a no-op. Returns whether there was room.
    ///
    /// The bootstrap node starts the log with its configuration instead. A node that joins later
    /// needs it to take a snapshot of the first entries, and can learn it only from the log.
    fn append_first_entry(&mut self, memory: &mut [u8]) -> Result<bool, Fault> {
        if self.window.last().index == LogIndex::ZERO && !self.membership.voters.is_joint() {
            return Ok(self.append_non_joint(memory)?.is_some());
        }
        let term = self.term();
        let appended = self.window.append(memory, term, EntryKind::NoOp, &[]);
        Ok(appended.is_ok())
    }

    pub(super) fn arm_heartbeat(&mut self) {
        if self.peers().is_empty() {
            self.timers.clear(Timer::Heartbeat);
        } else {
            // Followers wait for the group's stickiness period, which may be shorter than this
            // node's settings assume. Zero means that the group has no such period.
            let own = self.config.heartbeat_interval;
            let interval = match self.membership.stickiness.as_micros() / 2 {
                0 => own,
                half => own.min(Duration::from_micros(half)),
            };
            self.timers
                .set(Timer::Heartbeat, self.now.saturating_add(interval));
        }
    }

    /// How long a leader continues without a response from a quorum.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn quorum_timeout(&self) -> Duration {
        let configured = self.config.election_timeout_max;
        self.with_backoff(configured.max(self.membership.stickiness))
    }

    pub(super) fn on_heartbeat_timeout(&mut self) {
        if self.request_quiescence() {
            return;
        }
        self.adapt_backoff();
        self.open_heartbeat_round();
        match &mut self.role {
            Role::Leader(leader) => {
                let round = leader.round;
                self.arm_heartbeat();
                self.handshake_when_due();
                self.adapt_flight_limits();
                let cutoff = self.silence_cutoff();
                for slot in self.slots.iter_mut() {
                    slot.progress.on_heartbeat(round, cutoff);
                }
                self.sending.append_due = self.peers();
                self.retry_transfer_and_reads();
            }
            Role::PreCandidate(_) | Role::Candidate(_) => self.resend_vote_requests(),
            Role::Follower(_) => {}
        }
    }

    /// Resends `TimeoutNow` in case it was lost, and lets pending reads use the new round.
    fn retry_transfer_and_reads(&mut self) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(transfer) = &mut leader.transfer
        {
            transfer.sent = false;
            self.queue_timeout_now();
        }
        if self.reads.is_waiting() {
            self.advance_reads();
        }
    }

    /// Check-quorum: steps down if no quorum has responded in time, or else re-arms the timer.
    pub(super) fn on_quorum_timeout(&mut self) {
        if !self.is_leader() {
            return;
        }
        let deadline = self.quorum_contact().saturating_add(self.quorum_timeout());
        if deadline <= self.now {
            self.become_follower();
        } else {
            self.timers.set(Timer::Quorum, deadline);
        }
    }

    /// The largest value that a quorum of voters has reached. It must be some member's value, so
    /// those are tried, unless an earlier trial has ruled them out.
    #[inline(never)]
    pub(super) fn quorum_max(&self, value: &dyn Fn(&Slot) -> u64) -> u64 {
        let (mut agreed, mut possible_max) = (0, u64::MAX);
        for slot in self.slots.iter() {
            let candidate = value(slot);
            if candidate > agreed && candidate <= possible_max {
                let bit = |(position, slot)| u64::from(value(slot) >= candidate) << (position & 63);
                let reached = self.slots.iter().enumerate().map(bit);
                let reached = MemberSet::from_bits(reached.fold(0, |all, one| all | one));
                if self.membership.voters.is_quorum(reached) {
                    agreed = candidate;
                } else {
                    possible_max = candidate - 1;
                }
            }
        }
        agreed
    }

    /// The latest time at which a quorum is known to have followed this leader.
    pub(super) fn quorum_contact(&self) -> clocks::Instant {
        let contact = |slot: &Slot| match slot.identity == self.storage.identity {
            true => self.now.as_micros(),
            false => slot.progress.heard_at.as_micros(),
        };
        clocks::Instant::from_micros(self.quorum_max(&contact))
    }

    /// Falls back from pipelining to probing, because appends in flight may be lost.
    pub(super) fn on_unreachable(&mut self, peer: quorum::NodeId) {
        let Some(member) = find(&self.slots, peer) else {
            return;
        };
        if let Some(slot) = self.slot_mut(member)
            && matches!(slot.progress.flow, Flow::Replicate(_))
        {
            slot.progress.flow = Flow::Probe { sent: true };
            slot.progress.next = slot.progress.matched.next();
        }
    }

    /// Sets the leader's own match index to its durable index.
    fn mark_own_progress(&mut self) {
        let durable = self.storage.log_durable().get();
        if let Some(slot) = self.membership.me.and_then(|me| self.slot_mut(me)) {
            slot.progress.matched = slot.progress.matched.max(durable);
        }
    }

    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(super) fn on_own_log_durable(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        self.mark_own_progress();
        // Witnesses are sent only entries that are durable on the leader.
        self.notify_witnesses();
        if self.storage.log_durable().get() > self.commit && self.may_complete_quorum() {
            self.maybe_commit(memory)?;
        }
        Ok(())
    }

    /// Whether the leader's own write can complete a quorum: a follower is past the commit index,
    /// or the leader is the only voter.
    fn may_complete_quorum(&self) -> bool {
        let me = self.membership.me;
        let mut slots = self.slots.iter().enumerate();
        slots.any(|(position, slot)| {
            slot.progress.matched > self.commit && Member::new(position) != me
        }) || me.is_some_and(|me| self.membership.voters.members() == MemberSet::single(me))
    }

    fn notify_witnesses(&mut self) {
        if compiled::WITNESSES && !self.membership.witnesses.is_empty() && !self.is_quiet() {
            let witnesses = self.membership.witnesses.intersection(self.peers());
            self.sending.append_due = self.sending.append_due.union(witnesses);
        }
    }

    pub(super) fn on_ack(
        &mut self,
        memory: &mut [u8],
        sender: Identity,
        ack: &Ack,
    ) -> Result<(), Refusal> {
        let Role::Leader(leader) = &self.role else {
            return Ok(());
        };
        let Some(member) = find_identity(&self.slots, sender) else {
            return Err(DropReason::Stranger.into());
        };
        let (base, last) = (self.window.base().index, self.window.last().index);
        if ack.verified > last || ack.round > leader.round {
            return Err(DropReason::BeyondLog.into());
        }
        let is_leaving = leader.step_down_round.is_some() || leader.transfer.is_some();
        let Some(slot) = self.slots.get_mut(member.index()) else {
            return Ok(());
        };
        let is_witness = slot.is_witness();
        let progress = &mut slot.progress;
        let is_new_round = ack.round > progress.round_acked;
        if is_new_round {
            progress.round_acked = ack.round;
            progress.last_ack = AckAge::Current;
            self.sending.backoff.has_answer = true;
            if let Some(started) = leader.round_starts.start_time(ack.round) {
                progress.heard_at = progress.heard_at.max(started);
            }
        }
        let advanced = ack.verified > progress.matched;
        if advanced {
            progress.matched = ack.verified;
        }
        progress.on_verified(ack.verified, ack.reject.is_some(), base);
        progress.room = ack.room;
        // Subtract the entries in flight from the reported space. Compacted entries do not count.
        let after = progress.matched.max(base);
        let (sent, mut bytes) = (progress.next.previous(), 0);
        if sent > after {
            bytes = if is_witness {
                witness_bytes(after, sent)
            } else {
                let flight = self.window.entries(memory, after, sent);
                let len = flight.ok_or(Fault::WindowDamaged)?.len();
                u32::try_from(len).unwrap_or(u32::MAX)
            };
            progress.room = ack.room.saturating_sub(bytes);
        }
        if let Flow::Replicate(flight) = &mut progress.flow {
            // If some of the entries in flight were compacted, their size is unknown.
            let known_bytes = (progress.matched == after).then_some(bytes);
            flight.on_acked(progress.matched, sent, known_bytes);
        } else {
            progress.on_catch_up_ack(ack);
        }
        if let Some(reject) = &ack.reject {
            self.on_reject(memory, member, reject, ack.room)?;
        }
        if slot_needs_append(&self.slots, member, last, self.commit) {
            self.sending.append_due.insert(member);
            self.wake_up(WakeReason::Activity);
        }
        if advanced {
            // An entry whose payload is now stored on one more member may be sent to witnesses.
            self.notify_witnesses();
        }
        // This acknowledgement cannot advance the commit index beyond its own index.
        if advanced && ack.verified > self.commit {
            self.maybe_commit(memory)?;
        }
        if is_leaving {
            self.maybe_step_down();
            self.queue_timeout_now();
        }
        if is_new_round && self.reads.is_waiting() {
            self.advance_reads();
        }
        Ok(())
    }

    /// Moves `next` back to where the logs may match, skipping a whole term at a time. `room` is
    /// the free space that the follower reported with the rejection.
    #[inline(never)]
    fn on_reject(
        &mut self,
        memory: &[u8],
        member: Member,
        reject: &Reject,
        room: u32,
    ) -> Result<(), Fault> {
        let Some(slot) = self.slots.get_mut(member.index()) else {
            return Ok(());
        };
        let progress = &mut slot.progress;
        if reject.prev <= progress.matched && self.sending.has_handshakes {
            // The rejection is late, or the follower has lost entries. Only the follower can tell.
            slot.replies.notice.get_or_insert(Notice::Acknowledged);
            self.sending.reply_due.insert(member);
        }
        let is_current = match progress.flow {
            Flow::Probe { .. } | Flow::Fetch { .. } => reject.prev == progress.next.previous(),
            Flow::Replicate(_) => reject.prev < progress.next,
            Flow::Snapshot { .. } => false,
        };
        // Never go back below the match index. A follower that lost acknowledged entries is retried
        // with the next heartbeat: an immediate retry would loop between append and rejection.
        let can_go_back = reject.prev > progress.matched && reject.hint.index < reject.prev;
        let base = self.window.base();
        // A rejection counts here only after stored entries were requested. An earlier one answers
        // a heartbeat.
        if is_current
            && reject.prev <= progress.matched
            && matches!(
                progress.flow,
                Flow::Fetch {
                    is_requested: true,
                    ..
                }
            )
        {
            // The follower was served stored entries that conflict with this log. Send the
            // snapshot.
            progress.flow = Flow::Probe { sent: false };
            progress.maybe_catch_up(base.index, false);
        }
        if !is_current || !can_go_back {
            return Ok(());
        }
        let last_common = if reject.hint.index < base.index {
            reject.hint.index
        } else {
            let hint = &reject.hint;
            let found = self
                .window
                .last_with_term_at_most(memory, hint.index, hint.term);
            found.ok_or(Fault::WindowDamaged)?.index
        };
        progress.next = last_common.max(progress.matched).next();
        progress.flow = Flow::Probe { sent: false };
        // The follower drops the appends in flight, so they take none of its space. If they still
        // counted, the probe could be empty, and a follower does not answer an empty append.
        progress.room = room;
        Ok(())
    }

    /// Advances the commit index to what a quorum has stored, if that entry is from this term.
    pub(super) fn maybe_commit(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        let Role::Leader(leader) = &self.role else {
            return Ok(());
        };
        let term_start = leader.term_start;
        let quorum_index = self.matched_by_quorum();
        if quorum_index <= self.commit || quorum_index < term_start {
            return Ok(());
        }
        self.commit = quorum_index;
        self.sending.append_due = self.sending.append_due.union(self.peers());
        if self.reads.is_waiting() {
            // Reads wait for the leader's first commit, which this may be.
            self.advance_reads();
        }
        if self.membership.index <= quorum_index {
            self.on_configuration_committed(memory)?;
        }
        Ok(())
    }

    /// The highest index that a quorum has stored.
    pub(super) fn matched_by_quorum(&self) -> LogIndex {
        // The common case: with three voters, the median.
        if compiled::FAST_PATH
            && let [one, two, three] = &self.slots[..]
            && self.membership.voters == Joint::simple(MemberSet::first(3))
        {
            let [one, two, three] = [one, two, three].map(|slot| slot.progress.matched);
            return three.min(one.max(two)).max(one.min(two));
        }
        LogIndex::new(self.quorum_max(&|slot| slot.progress.matched.value()))
    }

    /// Steps down if this leader is no longer a voter and a majority knows that to be committed.
    #[inline(never)]
    fn maybe_step_down(&mut self) {
        let is_voter_again = self.is_voter();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if is_voter_again {
            // This leader became a voter again before it stepped down.
            leader.step_down_round = None;
            return;
        }
        let Some(round) = leader.step_down_round else {
            return;
        };
        if leader.transfer.is_some() {
            // Wait for the leadership transfer to complete or fail.
            return;
        }
        let knows_commit = |slot: &crate::slot::Slot| {
            slot.progress.round_acked >= round && slot.progress.matched >= self.membership.index
        };
        let informed: MemberSet = (0..self.slots.len())
            .filter_map(Member::new)
            .filter(|member| self.slot(*member).is_some_and(knows_commit))
            .collect();
        if self.membership.voters.is_quorum(informed) {
            if self.membership.me.is_none() && self.window.last().index > self.commit {
                // A removed node is not told what happens to its uncommitted entries.
                let next_term = self.term().next().unwrap_or(Term::MAX);
                self.report_unknown_outcomes(self.commit, next_term);
            }
            self.become_follower();
        }
    }

    /// Starts a round that announces the commit of this leader's removal or demotion.
    pub(super) fn begin_step_down(&mut self) {
        let now = self.now;
        if let Role::Leader(leader) = &mut self.role
            && leader.step_down_round.is_none()
        {
            leader.open_round(now);
            leader.step_down_round = Some(leader.round);
            self.sending.append_due = self.peers();
        }
    }
}

/// Whether a follower needs another append after its acknowledgement.
fn slot_needs_append(slots: &Slots, member: Member, last: LogIndex, commit: LogIndex) -> bool {
    slots.get(member.index()).is_some_and(|slot| {
        let progress = &slot.progress;
        !matches!(progress.flow, Flow::Replicate(_))
            || progress.next <= last
            || progress.commit_sent < commit
    })
}

impl Progress {
    /// Updates the replication state for a follower whose log matches up to `verified`.
    fn on_verified(&mut self, verified: LogIndex, is_rejection: bool, base: LogIndex) {
        // A rejection repeats the old verified index, and may answer any of several appends in
        // flight. Only a higher index shows that the probe succeeded.
        let confirmed_next = if is_rejection {
            verified
        } else {
            verified.next()
        };
        match self.flow {
            Flow::Replicate(_) => self.next = self.next.max(verified.next()),
            Flow::Probe { .. } if confirmed_next >= self.next => self.start_pipelining(verified),
            Flow::Snapshot { index, .. } if verified >= index => self.start_pipelining(verified),
            Flow::Snapshot { .. } => self.next = self.next.max(verified.next()),
            // At least some of the entries from storage were accepted.
            Flow::Fetch { .. } if verified >= self.next => {
                self.next = verified.next();
                self.flow = if self.next > base {
                    Flow::Replicate(Inflights::NONE)
                } else {
                    Flow::FETCH_DUE
                };
            }
            Flow::Fetch { .. } | Flow::Probe { .. } => {}
        }
    }

    /// Switches to pipelined replication. Also restarts the handshake count, because the follower
    /// may only now have the configuration that it needs to answer one.
    #[inline(never)]
    fn start_pipelining(&mut self, verified: LogIndex) {
        self.flow = Flow::Replicate(Inflights::NONE);
        self.next = verified.next();
        self.acked_heartbeats = 0;
    }
}
