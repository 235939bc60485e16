//! Quiescence: an idle group agrees to stop its heartbeats, and wakes on demand.
//!
//! This saves energy on battery devices that are idle for hours. The leader cannot simply stop
//! sending, because followers cannot tell silence from a dead leader.
//!
//! # Quiescing
//!
//! After an idle period the leader sends [`Quiet`] in place of a heartbeat. A follower agrees and
//! stops its election timer if it has the whole log, committed, and its settings allow it.
//! Otherwise it refuses. The leader stops its own timers when all reachable members have agreed and
//! form a quorum with it. Each attempt has its own round and ends at the next heartbeat, so a lost
//! frame only causes a delay.
//!
//! The leader does not wait for an unreachable member that is known to have the configuration. A
//! member without it may not know that it is a member, and only the leader would tell it.
//!
//! # Waking
//!
//! The leader wakes on a proposal, read, transfer or membership change. Any node wakes on a
//! pre-vote, a refused vote, an append, or a notice that another member is awake. A follower that
//! wakes notifies the leader, picks a new election timeout, and grants no vote until that expires.
//! So a live leader resumes. A leader that died during quiescence is replaced only after some node
//! is woken, for example by [`Raft::wake`](crate::Raft::wake). A learner has no timer to retry
//! with, so it notifies the voters once per call.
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
//! member slept while no other was watching. Here a member quiesces only when it is caught up, and
//! announces when it wakes.

use clocks::Instant;
use quorum::{Member, MemberSet};

use super::{Node, Role, Timer};
use crate::compiled;
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::message::{Body, PreVote, Quiet, QuietReply, Transmit};
use crate::slot::{Flow, QuietWord, Slot, find_identity};
use crate::types::{Identity, LogIndex, Round, low_half};

/// Why a node is woken.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Waking {
    /// There is work to do, or a message shows that other nodes are awake.
    News,
    /// The application or a member asked for it, or a member sent a ReadIndex request.
    Wish,
    /// A call without a `now` argument, such as `propose`.
    Command,
    /// The first call with a time after a `Command`, while check-quorum is not running yet.
    Time,
}

impl Node {
    /// Wakes the group at the application's request.
    pub(crate) fn wake(&mut self, now: Instant) -> Result<(), Fault> {
        self.live()?;
        self.observe(now);
        self.rouse(Waking::Wish);
        Ok(())
    }

    /// Wakes this node. The effect depends on the reason and on the node's state:
    ///
    /// | | quiescent leader | awake leader | quiescent follower | awake follower |
    /// |---|---|---|---|---|
    /// | `Activity` | resumes | – | restarts its timers, notifies the leader | – |
    /// | `Request` | resumes | delays quiescence | restarts its timers, notifies the leader | notifies the leader |
    /// | `Command` | wakes, and resumes at `Time` | – | | |
    /// | `Time` | | resumes, if a command woke it | | |
    #[inline(never)]
    pub(super) fn rouse(&mut self, waking: Waking) {
        let is_quiet = self.is_quiet();
        if !compiled::QUIET || (!is_quiet && matches!(waking, Waking::News | Waking::Command)) {
            return;
        }
        match (&mut self.role, waking) {
            (_, Waking::Command) => {
                self.mark_awake();
                self.timers.set(Timer::Heartbeat, self.now);
                self.is_dirty_untimed = true;
            }
            (Role::Leader(_), Waking::Time) => {
                if !is_quiet && self.fault.is_none() {
                    self.resume_office();
                }
            }
            (Role::Leader(office), Waking::News | Waking::Wish) => {
                (office.is_asking, office.idle_beats) = (false, 0);
                if is_quiet {
                    self.resume_office();
                }
            }
            (Role::Follower(_), Waking::News | Waking::Wish) => {
                if is_quiet {
                    self.watch_again();
                }
                self.mark_awake_words();
            }
            (Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_), _) => {}
        }
    }

    /// Whether this node is quiescent.
    pub(crate) const fn is_quiet(&self) -> bool {
        compiled::QUIET && self.is_quiet
    }

    /// Wakes for a pre-vote from a member, or from a non-member with an up-to-date log, which may
    /// have been added since. A node that was removed long ago does not wake the group.
    pub(super) fn rouse_for(&mut self, candidate: Identity, request: &PreVote) {
        if request.last.is_up_to_date_with(self.window.last())
            || find_identity(&self.slots, candidate).is_some()
        {
            self.rouse(Waking::News);
        }
    }

    /// Leaves quiescence, and arms the timeout of any write that became pending meanwhile.
    pub(super) fn mark_awake(&mut self) {
        if self.is_quiet() {
            self.is_quiet = false;
            self.arm_disk();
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
        self.append_due = MemberSet::EMPTY;
    }

    fn mark_word(&mut self, to: Identity, word: QuietWord) {
        if let Some(member) = find_identity(&self.slots, to)
            && let Some(slot) = self.slot_mut(member)
        {
            slot.replies.quiet = Some(word);
            self.reply_due.insert(member);
        }
    }

    /// Builds the pending quiescence message for a member, if it still applies.
    pub(super) fn take_quiet_word(&mut self, member: Member, out: &mut Transmit<'_>) -> Option<()> {
        if !compiled::QUIET {
            return None;
        }
        let place = &mut self.slot_mut(member)?.replies.quiet;
        let word = place.take_if(|word| *word != QuietWord::Agreed)?;
        let (commit, is_quiet) = (self.commit, self.is_quiet());
        let activity = self.activity();
        out.message.body = match (word, &self.role) {
            (QuietWord::Ask, Role::Leader(office))
                if office.is_asking && office.seen == activity =>
            {
                let round = office.round;
                Body::Quiet(Quiet { commit, round })
            }
            (QuietWord::Agree, Role::Follower(Some(owed))) if is_quiet => {
                let round = owed.quiet_round;
                Body::QuietReply(QuietReply { round, is_quiet })
            }
            (QuietWord::Awake, Role::Follower(owed)) => {
                let round = owed.as_ref().map_or(Round::ZERO, |owed| owed.quiet_round);
                let is_quiet = false;
                Body::QuietReply(QuietReply { round, is_quiet })
            }
            (QuietWord::Ask | QuietWord::Agree | QuietWord::Awake | QuietWord::Agreed, _) => {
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
    pub(super) fn ask_for_quiet(&mut self) -> bool {
        if !compiled::QUIET {
            return false;
        }
        let Some(after) = self.config.quiet_after else {
            return false;
        };
        let (seen, can_be) = (self.activity(), self.leader_can_be_quiet());
        let Role::Leader(office) = &mut self.role else {
            return false;
        };
        // An attempt ends with the next heartbeat. That resets the election timers of followers
        // that did not agree, and wakes those that did.
        if office.is_asking || !can_be || office.seen != seen {
            (office.seen, office.idle_beats, office.is_asking) = (seen, 0, false);
            return false;
        }
        office.idle_beats = office.idle_beats.saturating_add(1);
        if office.idle_beats < after.get() {
            return false;
        }
        office.open_round_unnoted();
        office.is_asking = true;
        // An append in this round would wake the followers that agree.
        self.append_due = MemberSet::EMPTY;
        for slot in self.slots.iter_mut() {
            slot.replies.quiet = None;
        }
        for member in self.reachable().iter() {
            if let Some(slot) = self.slots.get_mut(member.index()) {
                slot.replies.quiet = Some(QuietWord::Ask);
                self.reply_due.insert(member);
            }
        }
        self.arm_heartbeat();
        self.maybe_become_quiet();
        true
    }

    /// The peers that have responded within the check-quorum timeout.
    fn reachable(&self) -> MemberSet {
        let authority = self.authority_timeout();
        let is_near = |member: &Member| {
            let contact = self.slot(*member).map(|slot| slot.progress.contact);
            contact.is_some_and(|contact| self.now < contact.saturating_add(authority))
        };
        self.peers().iter().filter(is_near).collect()
    }

    /// Whether nothing is pending, and all reachable members have the whole log and its commit
    /// index.
    fn leader_can_be_quiet(&self) -> bool {
        let Role::Leader(office) = &self.role else {
            return false;
        };
        let last = self.window.last().index;
        let is_level = |member: Member| {
            self.slot(member).is_some_and(|slot| {
                let progress = &slot.progress;
                matches!(progress.flow, Flow::Replicate { .. })
                    && progress.matched == last
                    && progress.commit_sent == last
            })
        };
        // A node that may not know of its membership would be left behind, reachable or not.
        let knows_members = |member: Member| {
            let slot = self.slot(member);
            slot.is_some_and(|slot| slot.progress.matched >= self.current.index)
        };
        let is_asking = |slot: &Slot| slot.progress.asked.get().is_some();
        office.leaving.is_none()
            && office.transfer.is_none()
            && self.is_voter()
            && self.is_at_rest(last)
            && !self.slots.iter().any(is_asking)
            && self.reachable().iter().all(is_level)
            && self.peers().iter().all(knows_members)
    }

    /// Whether the log ends at `last`, is committed and durable, and no read is pending.
    fn is_at_rest(&self, last: LogIndex) -> bool {
        self.commit == last
            && self.window.last().index == last
            && self.dirty_since.is_none()
            && !self.current.voters.is_joint()
            && self.reads.batches().is_empty()
    }

    /// Quiesces once all reachable members have agreed and form a quorum. No other node can then be
    /// elected without waking one of them.
    fn maybe_become_quiet(&mut self) {
        let Role::Leader(office) = &self.role else {
            return;
        };
        let me = self.current.me.map(MemberSet::single).unwrap_or_default();
        let has_agreed = |member: &Member| {
            let slot = self.slot(*member);
            slot.is_some_and(|slot| slot.replies.quiet == Some(QuietWord::Agreed))
        };
        let agreed: MemberSet = self.peers().iter().filter(has_agreed).collect();
        let missing = self.reachable().difference(agreed);
        if missing.is_empty()
            && self.current.voters.is_quorum(agreed.union(me))
            && office.seen == self.activity()
            && self.leader_can_be_quiet()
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
        if !compiled::QUIET {
            return None;
        }
        let Some(member) = find_identity(&self.slots, sender) else {
            return Some(DropReason::Stranger);
        };
        if !reply.is_quiet {
            if self.is_leader() || self.is_quiet() {
                self.rouse(Waking::Wish);
            }
            return None;
        }
        if let Role::Leader(office) = &self.role
            && office.is_asking
            && office.round == reply.round
            && !self.is_quiet()
        {
            if let Some(slot) = self.slot_mut(member) {
                slot.replies.quiet = Some(QuietWord::Agreed);
            }
            self.maybe_become_quiet();
        }
        None
    }

    /// Resumes leading: sends heartbeats and restarts check-quorum.
    fn resume_office(&mut self) {
        self.mark_awake();
        let (now, seen) = (self.now, self.activity());
        if let Role::Leader(office) = &mut self.role {
            (office.seen, office.idle_beats, office.is_asking) = (seen, 0, false);
        }
        let deadline = now.saturating_add(self.authority_timeout());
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
        if !compiled::QUIET {
            // It was sent in place of a heartbeat.
            self.mark_heard();
            return None;
        }
        let can_be = self.config.quiet_after.is_some()
            && self.is_at_rest(quiet.commit)
            && !self.is_receiving();
        let owed = self.owed()?;
        // Ignore a request that is duplicated, overtaken by an append, or from before this node
        // restarted. It would quiesce this node while the others are awake.
        let is_late = quiet.round <= owed.round || quiet.round <= owed.quiet_round;
        if is_late || owed.round == Round::ZERO {
            return None;
        }
        owed.quiet_round = quiet.round;
        if can_be && owed.verified >= quiet.commit {
            self.become_quiet();
            self.mark_word(sender, QuietWord::Agree);
        } else {
            self.mark_heard();
            self.mark_word(sender, QuietWord::Awake);
        }
        None
    }

    /// Whether a snapshot beyond the commit index is being received. Any other transfer has been
    /// overtaken by entries and will never complete.
    fn is_receiving(&self) -> bool {
        let incoming = self.incoming.as_ref();
        incoming.is_some_and(|incoming| incoming.snapshot.last.index > self.commit)
    }

    /// Restarts the timers as if the leader had just been heard from, since it may still be alive.
    fn watch_again(&mut self) {
        self.mark_awake();
        // The write timeout was not running either.
        self.on_disk_timeout();
        self.arm_election();
        let wait = if self.timers.is_set(Timer::Election) {
            self.election_timeout
        } else {
            self.current.stickiness
        };
        self.sticky_until = self.sticky_until.max(self.now.saturating_add(wait));
    }

    /// Notifies the leader that this node is awake. A node that knows no leader, or could not
    /// replace it, notifies all voters.
    pub(super) fn mark_awake_words(&mut self) {
        if !compiled::QUIET {
            return;
        }
        let can_stand =
            self.is_electable() && !self.is_stalled && self.window.has_room_for_office();
        let leader = match &self.role {
            Role::Follower(Some(owed)) if can_stand => Some(owed.leader),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => {
                None
            }
        };
        if let Some(leader) = leader {
            return self.mark_word(leader, QuietWord::Awake);
        }
        if self.current.me.is_none() {
            // A non-member wakes no one. The table may list an earlier incarnation of this node.
            return;
        }
        let voters = self.current.voters.members().intersection(self.peers());
        for member in voters.iter() {
            if let Some(slot) = self.slots.get_mut(member.index()) {
                slot.replies.quiet = Some(QuietWord::Awake);
                self.reply_due.insert(member);
            }
        }
    }

    /// Checks the invariants of quiescence.
    pub(super) fn check_quiet(&self) -> Result<(), &'static str> {
        let check = |holds: bool, law: &'static str| if holds { Ok(()) } else { Err(law) };
        if !self.is_quiet() {
            let is_timed = self.timers.is_set(Timer::Quorum) || self.is_dirty_untimed;
            return check(
                !self.is_leader() || is_timed || self.fault.is_some(),
                "a leader that is awake looks for its quorum",
            );
        }
        let is_silent = [
            Timer::Election,
            Timer::Heartbeat,
            Timer::Quorum,
            Timer::Disk,
        ]
        .iter()
        .all(|timer| !self.timers.is_set(*timer));
        check(is_silent, "a quiescent node waits for nothing")?;
        check(
            matches!(self.role, Role::Leader(_) | Role::Follower(Some(_))),
            "a quiescent node leads or follows",
        )?;
        check(
            self.commit == self.window.last().index,
            "the whole log of a quiescent node is committed",
        )
    }
}
