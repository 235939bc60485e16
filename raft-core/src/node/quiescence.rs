//! Quiescence: an idle group agrees to stop its heartbeats, and wakes on demand.
//!
//! This saves energy on battery devices that are idle for hours. The leader cannot simply stop
//! sending, because followers cannot tell silence from a dead leader.
//!
//! A *round* is a numbered heartbeat, whose number followers echo. The *stickiness period* is how
//! long a node refuses votes after it has heard from a leader. In names, *quiet* means quiescent. A
//! *slot* is a member's row in the member table.
//!
//! # Quiescing
//!
//! After an idle period the leader sends [`Quiet`] in place of a heartbeat. A follower agrees and
//! stops its election timer if it has the whole log, committed, and its settings allow it.
//! Otherwise it refuses. It also refuses while its [handshake](super::capabilities) is unanswered,
//! because nothing would repeat that later. The leader stops its own timers when all reachable
//! members have agreed and form a quorum with it. Each attempt has its own round and ends at the
//! next heartbeat, so a lost frame only causes a delay.
//!
//! The leader does not wait for an unreachable member that is known to have the configuration. A
//! node that lacks the configuration may not know that it is a member, and only the leader can tell
//! it. So the leader waits for that node, unless its driver has promised to wake it when the node
//! returns.
//!
//! # Waking
//!
//! The leader wakes on a proposal, read, transfer or membership change. Any node wakes on a
//! pre-vote, a refused vote, an append, or a notice that another member is awake. A follower that
//! wakes notifies the leader, picks a new election timeout, and grants no vote until that expires.
//! So a live leader resumes. A leader that died during quiescence is replaced only after some node
//! is woken, for example by [`Raft::wake`](crate::Raft::wake). A learner has no timer to retry
//! with, so it notifies the voters once each time `wake` is called.
//!
//! A member that was unreachable wakes the group on its return, if it is awake and has an election
//! timer. Otherwise it catches up at the next activity, and until then it lacks the entries
//! committed in its absence.
//!
//! # Safety and bounds
//!
//! Agreeing to quiesce neither acknowledges a round nor extends the stickiness period, so reads and
//! leases never rely on it. A leader that wakes starts a new round and restarts check-quorum.
//!
//! There is one pending message per member and one attempt at a time. An idle leader does
//! O(members) work per heartbeat. A member keeps the group awake if it refuses, if it is alive but
//! never agrees, or if it has not acknowledged the configuration to this leader. A group of one has
//! no heartbeats to stop.
//!
//! TiKV hibernates regions and CockroachDB quiesces ranges. Both have had groups in which one
//! member stayed quiescent and no other member noticed. Here a member quiesces only when it is
//! caught up, and announces when it wakes.

use clocks::Instant;
use quorum::{Member, MemberSet, NodeId};

use super::{Node, Role, Timer};
use crate::compiled;
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::message::{Body, PreVote, Quiet, QuietReply, Transmit};
use crate::slot::{Flow, QuietSignal, Slot, find_identity};
use crate::types::{Identity, LogIndex, Round, low_half};

/// Why a node is woken.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WakeReason {
    /// There is work to do, or a message shows that other nodes are awake.
    Activity,
    /// The application or a member asked for it, or a member sent a ReadIndex request.
    Request,
    /// A call without a `now` argument, such as `propose`.
    UntimedCall,
    /// The first call with a `now` argument after an `UntimedCall`. It starts check-quorum.
    FirstClockReading,
}

impl Node {
    /// Wakes the group at the application's request.
    pub(crate) fn wake(&mut self, now: Instant) -> Result<(), Fault> {
        self.check_alive()?;
        self.observe_time(now);
        self.wake_up(WakeReason::Request);
        Ok(())
    }

    /// Wakes this node. The effect depends on the reason and on the node's state:
    ///
    /// | | quiescent leader | awake leader | quiescent follower | awake follower |
    /// |---|---|---|---|---|
    /// | `Activity` | resumes | – | restarts its timers, notifies the leader | – |
    /// | `Request` | resumes | delays quiescence | restarts its timers, notifies the leader | notifies the leader |
    /// | `UntimedCall` | wakes, and resumes at `FirstClockReading` | – | | |
    /// | `FirstClockReading` | | resumes, if an `UntimedCall` woke it | | |
    #[inline(never)]
    pub(super) fn wake_up(&mut self, reason: WakeReason) {
        let is_quiet = self.is_quiet();
        if !compiled::QUIESCENCE
            || (!is_quiet && matches!(reason, WakeReason::Activity | WakeReason::UntimedCall))
        {
            return;
        }
        match (&mut self.role, reason) {
            (_, WakeReason::UntimedCall) => {
                self.mark_awake();
                self.timers.set(Timer::Heartbeat, self.now);
                self.write.awaits_clock_reading = true;
            }
            (Role::Leader(_), WakeReason::FirstClockReading) => {
                if !is_quiet && self.fault.is_none() {
                    self.resume_leading();
                }
            }
            (Role::Leader(leader), WakeReason::Activity | WakeReason::Request) => {
                (leader.is_quiescing, leader.idle_ticks) = (false, 0);
                if is_quiet {
                    self.resume_leading();
                }
            }
            (Role::Follower(_), WakeReason::Activity | WakeReason::Request) => {
                if is_quiet {
                    self.restart_timers();
                }
                self.announce_awake();
            }
            (Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_), _) => {}
        }
    }

    /// Whether this node is quiescent.
    pub(crate) const fn is_quiet(&self) -> bool {
        compiled::QUIESCENCE && self.is_quiet
    }

    /// Wakes for a pre-vote from a member, or from a non-member with an up-to-date log, which may
    /// have been added since. A node that was removed long ago does not wake the group.
    pub(super) fn wake_for_pre_vote(&mut self, candidate: Identity, request: &PreVote) {
        if request.last.is_up_to_date_with(self.window.last())
            || find_identity(&self.slots, candidate).is_some()
        {
            self.wake_up(WakeReason::Activity);
        }
    }

    /// Leaves quiescence, and arms the timeout of any write that became pending meanwhile.
    pub(super) fn mark_awake(&mut self) {
        if self.is_quiet() {
            self.is_quiet = false;
            self.arm_disk_timer();
            self.events.push(Event::QuietChanged { is_quiet: false });
        }
    }

    fn become_quiet(&mut self) {
        if !self.is_quiet() {
            self.is_quiet = true;
            self.events.push(Event::QuietChanged { is_quiet: true });
        }
        // A node that may quiesce has nothing to time out.
        self.clear_timers();
        self.sending.append_due = MemberSet::EMPTY;
    }

    fn queue_quiet_signal(&mut self, to: Identity, signal: QuietSignal) {
        if let Some(member) = find_identity(&self.slots, to)
            && let Some(slot) = self.slot_mut(member)
        {
            slot.replies.quiet = Some(signal);
            self.sending.reply_due.insert(member);
        }
    }

    /// Builds the pending quiescence message for a member, if it still applies.
    pub(super) fn take_quiet_signal(
        &mut self,
        member: Member,
        out: &mut Transmit<'_>,
    ) -> Option<()> {
        if !compiled::QUIESCENCE {
            return None;
        }
        let pending = &mut self.slot_mut(member)?.replies.quiet;
        let signal = pending.take_if(|signal| *signal != QuietSignal::Agreed)?;
        let (commit, is_quiet) = (self.commit, self.is_quiet());
        let activity = self.activity();
        out.message.body = match (signal, &self.role) {
            (QuietSignal::Ask, Role::Leader(leader))
                if leader.is_quiescing && leader.last_activity == activity =>
            {
                let round = leader.round;
                Body::Quiet(Quiet { commit, round })
            }
            (QuietSignal::Agree, Role::Follower(Some(follower))) if is_quiet => {
                let round = follower.quiet_round;
                Body::QuietReply(QuietReply { round, is_quiet })
            }
            (QuietSignal::Awake, Role::Follower(follower)) => {
                let round = follower
                    .as_ref()
                    .map_or(Round::ZERO, |follower| follower.quiet_round);
                let is_quiet = false;
                Body::QuietReply(QuietReply { round, is_quiet })
            }
            (
                QuietSignal::Ask | QuietSignal::Agree | QuietSignal::Awake | QuietSignal::Agreed,
                _,
            ) => {
                return None;
            }
        };
        Some(())
    }

    // ----- on the leader -----

    /// A counter that changes with every appended entry and every read. Its low 32 bits are enough
    /// to detect activity between two heartbeats.
    pub(super) fn activity(&self) -> u32 {
        let last = self.window.last().index.value();
        low_half(last.wrapping_add(self.reads.issued()))
    }

    /// Requests quiescence in place of a heartbeat, if the group has been idle for long enough.
    /// Returns whether it did.
    pub(super) fn request_quiescence(&mut self) -> bool {
        if !compiled::QUIESCENCE {
            return false;
        }
        let Some(idle_ticks_min) = self.config.quiet_after else {
            return false;
        };
        let (activity, can_quiesce) = (self.activity(), self.leader_can_quiesce());
        let Role::Leader(leader) = &mut self.role else {
            return false;
        };
        // An attempt ends with the next heartbeat. That resets the election timers of followers
        // that did not agree, and wakes those that did.
        if leader.is_quiescing || !can_quiesce || leader.last_activity != activity {
            (leader.last_activity, leader.idle_ticks, leader.is_quiescing) = (activity, 0, false);
            return false;
        }
        leader.idle_ticks = leader.idle_ticks.saturating_add(1);
        if leader.idle_ticks < idle_ticks_min.get() {
            return false;
        }
        leader.open_round_without_timestamp();
        leader.is_quiescing = true;
        // An append in this round would wake the followers that agree.
        self.sending.append_due = MemberSet::EMPTY;
        for slot in self.slots.iter_mut() {
            slot.replies.quiet = None;
        }
        for member in self.reachable().iter() {
            if let Some(slot) = self.slots.get_mut(member.index()) {
                slot.replies.quiet = Some(QuietSignal::Ask);
                self.sending.reply_due.insert(member);
            }
        }
        self.arm_heartbeat();
        self.maybe_become_quiet();
        true
    }

    /// The peers that have responded within the check-quorum timeout.
    fn reachable(&self) -> MemberSet {
        let timeout = self.quorum_timeout();
        let is_reachable = |member: &Member| {
            let contact = self.slot(*member).map(|slot| slot.progress.heard_at);
            contact.is_some_and(|contact| self.now < contact.saturating_add(timeout))
        };
        self.peers().iter().filter(is_reachable).collect()
    }

    /// Whether nothing is pending, and all reachable members have the whole log and its commit
    /// index, and need not be [asked again](super::capabilities) for their capabilities.
    fn leader_can_quiesce(&self) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        let last = self.window.last().index;
        let is_caught_up = |member: Member| {
            self.slot(member).is_some_and(|slot| {
                let progress = &slot.progress;
                matches!(progress.flow, Flow::Replicate { .. })
                    && progress.matched == last
                    && progress.commit_sent == last
                    && slot.rechecks_left == 0
            })
        };
        let has_pending_read = |slot: &Slot| slot.progress.forwarded_read.get().is_some();
        leader.step_down_round.is_none()
            && leader.transfer.is_none()
            && self.is_voter()
            && self.is_idle(last)
            && !self.slots.iter().any(has_pending_read)
            && self.reachable().iter().all(is_caught_up)
            && (leader.is_woken_for_absent || self.may_lack_configuration().next().is_none())
    }

    /// The peers that may not know of their membership, and so would not wake the group.
    fn may_lack_configuration(&self) -> impl Iterator<Item = NodeId> {
        let peers = self.peers().iter().filter_map(|member| self.slot(member));
        let behind = peers.filter(|slot| slot.progress.matched < self.membership.index);
        behind.map(|slot| slot.identity.node)
    }

    /// Records for whose return the driver will wake this node.
    pub(crate) fn set_absent(&mut self, absent: &[NodeId]) {
        let are_all_absent = self
            .may_lack_configuration()
            .all(|node| absent.contains(&node));
        if let Role::Leader(leader) = &mut self.role {
            leader.is_woken_for_absent = are_all_absent;
        }
    }

    /// Whether the log ends at `last`, is committed and durable, and no read is pending.
    fn is_idle(&self, last: LogIndex) -> bool {
        self.commit == last
            && self.window.last().index == last
            && self.dirty_since.is_none()
            && !self.membership.voters.is_joint()
            && self.reads.batches().is_empty()
    }

    /// Quiesces once all reachable members have agreed and form a quorum. No other node can then be
    /// elected without waking one of them.
    fn maybe_become_quiet(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let me = self
            .membership
            .me
            .map(MemberSet::single)
            .unwrap_or_default();
        let has_agreed = |member: &Member| {
            let slot = self.slot(*member);
            slot.is_some_and(|slot| slot.replies.quiet == Some(QuietSignal::Agreed))
        };
        let agreed: MemberSet = self.peers().iter().filter(has_agreed).collect();
        let missing = self.reachable().difference(agreed);
        if missing.is_empty()
            && self.membership.voters.is_quorum(agreed.union(me))
            && leader.last_activity == self.activity()
            && self.leader_can_quiesce()
        {
            self.become_quiet();
        }
    }

    #[inline(never)]
    pub(super) fn on_quiet_reply(
        &mut self,
        sender: Identity,
        reply: &QuietReply,
    ) -> Option<DropReason> {
        if !compiled::QUIESCENCE {
            return None;
        }
        let Some(member) = find_identity(&self.slots, sender) else {
            return Some(DropReason::Stranger);
        };
        if !reply.is_quiet {
            if self.is_leader() || self.is_quiet() {
                self.wake_up(WakeReason::Request);
            }
            return None;
        }
        if let Role::Leader(leader) = &self.role
            && leader.is_quiescing
            && leader.round == reply.round
            && !self.is_quiet()
        {
            if let Some(slot) = self.slot_mut(member) {
                slot.replies.quiet = Some(QuietSignal::Agreed);
            }
            self.maybe_become_quiet();
        }
        None
    }

    /// Resumes leading: sends heartbeats and restarts check-quorum.
    fn resume_leading(&mut self) {
        self.mark_awake();
        let (now, activity) = (self.now, self.activity());
        if let Role::Leader(leader) = &mut self.role {
            (leader.last_activity, leader.idle_ticks, leader.is_quiescing) = (activity, 0, false);
        }
        let deadline = now.saturating_add(self.quorum_timeout());
        self.timers.set(Timer::Quorum, deadline);
        self.on_heartbeat_timeout();
    }

    // ----- on followers -----

    /// Handles the leader's request to quiesce. The reply does not acknowledge the round.
    #[inline(never)]
    pub(super) fn on_quiet(&mut self, sender: Identity, quiet: &Quiet) -> Option<DropReason> {
        if !self.is_following(sender) {
            return None;
        }
        if !compiled::QUIESCENCE {
            // The request was sent in place of a heartbeat, so it counts as one.
            self.mark_leader_heard();
            return None;
        }
        let can_quiesce = self.config.quiet_after.is_some()
            && self.is_idle(quiet.commit)
            && !self.is_receiving_snapshot();
        let follower = self.follower()?;
        // Ignore a request that is duplicated, overtaken by an append, or from before this node
        // restarted. It would quiesce this node while the others are awake.
        let is_late = quiet.round <= follower.round || quiet.round <= follower.quiet_round;
        if is_late || follower.round == Round::ZERO {
            return None;
        }
        follower.quiet_round = quiet.round;
        if can_quiesce && follower.verified >= quiet.commit && !self.repeat_handshake() {
            self.become_quiet();
            self.queue_quiet_signal(sender, QuietSignal::Agree);
        } else {
            self.mark_leader_heard();
            self.queue_quiet_signal(sender, QuietSignal::Awake);
        }
        None
    }

    /// Whether a snapshot beyond the commit index is being received. Any other transfer has been
    /// overtaken by entries and will never complete.
    fn is_receiving_snapshot(&self) -> bool {
        let incoming = self.incoming.as_ref();
        incoming.is_some_and(|incoming| incoming.snapshot.last.index > self.commit)
    }

    /// Restarts the timers as if the leader had just been heard from, since it may still be alive.
    fn restart_timers(&mut self) {
        self.mark_awake();
        // The write timeout was not running either.
        self.on_disk_timeout();
        self.arm_election();
        let wait = if self.timers.is_set(Timer::Election) {
            self.election.timeout
        } else {
            self.membership.stickiness
        };
        self.election.sticky_until = self
            .election
            .sticky_until
            .max(self.now.saturating_add(wait));
    }

    /// Notifies the leader that this node is awake. A node that knows no leader, or could not
    /// campaign if the leader were dead, notifies all voters.
    pub(super) fn announce_awake(&mut self) {
        if !compiled::QUIESCENCE {
            return;
        }
        let can_campaign =
            self.is_electable() && !self.write.is_stalled && self.window.has_room_to_lead();
        let leader = match &self.role {
            Role::Follower(Some(follower)) if can_campaign => Some(follower.leader),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {
                None
            }
        };
        if let Some(leader) = leader {
            return self.queue_quiet_signal(leader, QuietSignal::Awake);
        }
        if self.membership.me.is_none() {
            // A non-member wakes no one. The table may list an earlier incarnation of this node.
            return;
        }
        let voters = self.membership.voters.members().intersection(self.peers());
        for member in voters.iter() {
            if let Some(slot) = self.slots.get_mut(member.index()) {
                slot.replies.quiet = Some(QuietSignal::Awake);
                self.sending.reply_due.insert(member);
            }
        }
    }

    /// Checks the invariants of quiescence.
    pub(super) fn check_quiet(&self) -> Result<(), &'static str> {
        let check =
            |holds: bool, invariant: &'static str| if holds { Ok(()) } else { Err(invariant) };
        if !self.is_quiet() {
            let has_quorum_timer =
                self.timers.is_set(Timer::Quorum) || self.write.awaits_clock_reading;
            return check(
                !self.is_leader() || has_quorum_timer || self.fault.is_some(),
                "an awake leader must have its check-quorum timer armed",
            );
        }
        let has_no_timer = [
            Timer::Election,
            Timer::Heartbeat,
            Timer::Quorum,
            Timer::Disk,
        ]
        .iter()
        .all(|timer| !self.timers.is_set(*timer));
        check(has_no_timer, "a quiescent node must have no timer armed")?;
        check(
            matches!(self.role, Role::Leader(_) | Role::Follower(Some(_))),
            "a quiescent node must be a leader or follow one",
        )?;
        check(
            self.commit == self.window.last().index,
            "a quiescent node's whole log must be committed",
        )
    }
}
