//! Leader election, with pre-vote and leader stickiness.
//!
//! On an election timeout a node first runs a pre-vote, `[Ongaro14 §9.6]`. Otherwise a partitioned
//! node would return with a high term and depose a working leader. Pre-vote does not stop a removed
//! node whose log is up to date, so a node that has heard from a leader recently (within the
//! *stickiness period*) refuses both votes and pre-votes, `[Ongaro14 §4.2.3]`.
//!
//! The leader notifies a removed member once, when the removal commits. A voter that misses this
//! would request pre-votes forever, so the remaining members repeat the notice in their replies:
//! "the log is committed up to this entry, and you are not a member". If that entry is beyond the
//! removed node's log, the node has no later configuration and no majority would elect it. It stops
//! campaigning until a leader adds it again. The notice adds 12 bytes to a rare message.
//!
//! A learner never campaigns, even if it has the newest log, so a live majority may be unable to
//! elect a leader. Suppose that a node is a learner by its own log, and a voter by the others'
//! logs. It refuses its vote to candidates that lack its entries, so the group waits until the
//! leader that wrote those entries returns. Raft guarantees no progress in this case; see the test
//! `learner_with_the_newest_log_blocks_an_election`.
//!
//! A group of one is not a special case: its own vote and entries count once they are durable.
//!
//! The *window* holds the uncompacted log, in the buffer `memory`. A *slot* is a member's row in
//! the member table.
//!
//! # Deviations
//!
//! A candidate sends `RequestVote` only after its term, its own vote and its log are durable; the
//! paper lets it send at once. Otherwise a candidate could crash before the write, restart with a
//! shorter log, campaign in the same term, and count the votes granted earlier.

use quorum::{Member, MemberSet};

use super::handle::Refusal;
use super::outbox::Ready;
use super::{FollowerState, Node, NonMember, NonMembers, Role, Timer, Votes};
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::message::{Body, PreVote, PreVoteReply, Transmit, Vote, VoteReply};
use crate::slices::move_to_end;
use crate::slot::{Replies, find_identity};
use crate::types::{EntryId, Identity, LogIndex, Role as RoleName, Round, Term};

impl Node {
    /// Whether this node leads, or has heard from a leader within the stickiness period.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_sticky(&self) -> bool {
        self.is_leader() || self.now < self.election.sticky_until || self.is_sticky_by_old_clock()
    }

    /// Records contact with the leader: restarts the stickiness period and the election timeout.
    pub(super) fn mark_leader_heard(&mut self) {
        self.election.sticky_until = self.now.saturating_add(self.membership.stickiness);
        self.election.started = self.now;
        if !self.timers.is_set(Timer::Election) {
            self.mark_awake();
            self.arm_election();
        }
    }

    pub(super) fn enter_term(&mut self, term: Term) {
        self.store_term(term);
        self.mark_dirty();
        self.become_follower();
    }

    #[inline(never)]
    pub(super) fn become_follower(&mut self) {
        self.mark_awake();
        self.change_role(Role::Follower(None));
        self.timers.clear(Timer::Heartbeat);
        self.timers.clear(Timer::Quorum);
        self.timers.clear(Timer::Transfer);
        (self.sending.append_due, self.sending.vote_request_due) =
            (MemberSet::EMPTY, MemberSet::EMPTY);
        self.set_leader(None);
        if !self.timers.is_set(Timer::Election) {
            self.arm_election();
        }
    }

    /// Becomes a follower of `leader`, with nothing acknowledged to it yet.
    pub(super) fn follow(&mut self, leader: Identity) {
        self.become_follower();
        self.role = Role::Follower(Some(FollowerState {
            leader,
            verified: LogIndex::ZERO,
            verified_sent: LogIndex::ZERO,
            round: Round::ZERO,
            round_sent: Round::ZERO,
            reject: None,
            chunk: None,
            resend_ack: false,
            room_sent: u32::MAX,
            quiet_round: Round::ZERO,
            answer_waits_left: FollowerState::ANSWER_WAITS_MAX,
        }));
        self.set_leader(Some(leader.node));
        self.reset_backoff();
        self.end_hurry();
        self.handshake_with_unknown();
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn change_role(&mut self, role: Role) {
        let before = self.role_name();
        self.role = role;
        let after = self.role_name();
        if before != after {
            self.events.push(Event::RoleChanged {
                role: after,
                term: self.term(),
            });
        }
    }

    pub(super) fn set_leader(&mut self, leader: Option<quorum::NodeId>) {
        if self.leader != leader {
            self.leader = leader;
            self.fail_reads();
            self.events.push(Event::LeaderChanged {
                leader,
                term: self.term(),
            });
        }
    }

    /// Starts a pre-vote.
    pub(super) fn become_pre_candidate(&mut self) {
        if !self.may_become_leader() {
            return;
        }
        self.pre_vote_attempt = self.pre_vote_attempt.wrapping_add(1);
        self.become_follower();
        let granted = self
            .membership
            .me
            .map(MemberSet::single)
            .unwrap_or_default();
        self.change_role(Role::PreCandidate(Votes {
            granted,
            refused: MemberSet::EMPTY,
            is_transfer: false,
        }));
        self.request_votes();
        self.count_pre_votes();
    }

    /// Whether the log has room for a leader's first entry and a next term exists. Emits an event
    /// if not.
    pub(super) fn may_become_leader(&mut self) -> bool {
        if !self.window.has_room_to_lead() {
            self.events.push(Event::NoRoomToCampaign);
            return false;
        }
        if self.term().next().is_none_or(|term| term == Term::MAX) {
            self.events.push(Event::TermsExhausted);
            return false;
        }
        true
    }

    /// Campaigns without a pre-vote, as the target of a leadership transfer.
    pub(super) fn campaign_for_transfer(&mut self) {
        self.become_follower();
        self.become_candidate();
        if let Role::Candidate(votes) = &mut self.role {
            votes.is_transfer = true;
        }
    }

    fn request_votes(&mut self) {
        self.sending.vote_request_due = self.membership.voters.members().intersection(self.peers());
        self.handshake_with_unknown();
        let interval = self.config.heartbeat_interval;
        self.timers
            .set(Timer::Heartbeat, self.now.saturating_add(interval));
    }

    /// Resends the request to voters that have not responded, in case a message was lost.
    pub(super) fn resend_vote_requests(&mut self) {
        let (Role::PreCandidate(votes) | Role::Candidate(votes)) = &self.role else {
            return;
        };
        let answered = votes.granted.union(votes.refused);
        if self.may_request_votes() {
            self.request_votes();
            self.sending.vote_request_due = self.sending.vote_request_due.difference(answered);
        }
    }

    /// Whether requests may be sent. A pre-vote binds no one, but a vote request needs the term,
    /// the node's own vote and the log to be durable.
    pub(super) fn may_request_votes(&self) -> bool {
        match self.role {
            Role::PreCandidate(_) => true,
            Role::Candidate(_) => self.storage.is_all_durable(self.window.last().index),
            Role::Follower(_) | Role::Leader(_) => false,
        }
    }

    fn become_candidate(&mut self) {
        let Some(term) = self.term().next() else {
            return;
        };
        self.store_term(term);
        let me = self.storage.identity;
        self.storage.vote_for(me);
        self.mark_dirty();
        self.timers.clear(Timer::Heartbeat);
        self.sending.vote_request_due = MemberSet::EMPTY;
        self.change_role(Role::Candidate(Votes::default()));
        self.arm_election();
    }

    /// Counts the candidate's own vote and sends its requests, now that term and vote are durable.
    pub(super) fn on_own_vote_durable(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        let me = self
            .membership
            .me
            .map(MemberSet::single)
            .unwrap_or_default();
        if !self.may_request_votes() {
            return Ok(());
        }
        if let Role::Candidate(votes) = &mut self.role {
            votes.granted = votes.granted.union(me);
            // The election timeout starts when the requests can be sent.
            self.arm_election();
            self.resend_vote_requests();
        }
        self.count_votes(memory)
    }

    fn count_votes(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        let Role::Candidate(votes) = &self.role else {
            return Ok(());
        };
        let has_won = self.membership.voters.is_quorum(votes.granted);
        if has_won && self.storage.is_all_durable(self.window.last().index) {
            self.become_leader(memory)?;
        }
        Ok(())
    }

    fn count_pre_votes(&mut self) {
        let Role::PreCandidate(votes) = &self.role else {
            return;
        };
        if self.membership.voters.is_quorum(votes.granted) {
            self.become_candidate();
        }
    }

    #[inline(never)]
    pub(super) fn on_pre_vote(
        &mut self,
        sender: Identity,
        term: Term,
        request: &PreVote,
    ) -> Option<DropReason> {
        self.consider_pre_vote(sender, term, request);
        None
    }

    /// Decides whether this node would vote for the sender in `term + 1`, and queues the reply.
    ///
    /// The only side effect is that a quiescent node wakes. It then waits for its leader before it
    /// grants anything.
    pub(super) fn consider_pre_vote(&mut self, sender: Identity, term: Term, request: &PreVote) {
        self.wake_for_pre_vote(sender, request);
        let granted = !self.is_sticky()
            && term >= self.term()
            && request.last.term <= term
            && request.last.is_up_to_date_with(self.window.last());
        if let Some(replies) = self.replies_to(sender) {
            (replies.pre_vote, replies.attempt) = (Some(granted), request.attempt);
        }
        if granted {
            self.yield_to(sender);
        }
    }

    #[inline(never)]
    pub(super) fn on_pre_vote_reply(
        &mut self,
        sender: Identity,
        reply: &PreVoteReply,
    ) -> Option<DropReason> {
        let Some(member) = find_identity(&self.slots, sender) else {
            return Some(DropReason::Stranger);
        };
        let last = self.window.last();
        // Accept a removal notice only if its entry is beyond this log, so this node cannot win.
        let removed_at = reply.removed_at;
        let removed_at = removed_at.filter(|removal| !last.is_up_to_date_with(*removal));
        let is_following = self.is_following(sender);
        match &mut self.role {
            Role::PreCandidate(votes) if reply.attempt == self.pre_vote_attempt => {
                if let Some(removal) = removed_at {
                    self.become_removed(removal);
                } else {
                    votes.count(member, reply.is_granted);
                    self.count_pre_votes();
                }
            }
            // An unsolicited notice from this node's leader.
            Role::Follower(_) if is_following => {
                if let Some(removal) = removed_at {
                    self.become_removed(removal);
                }
            }
            Role::PreCandidate(_) => self.note_late(reply.is_granted),
            Role::Follower(_) | Role::Candidate(_) | Role::Leader(_) => {}
        }
        None
    }

    /// Stops campaigning after a removal notice. Once the log reaches the given entry, the
    /// configurations in the log decide again.
    fn become_removed(&mut self, removal: EntryId) {
        self.membership.removal_entry = removal;
        self.become_follower();
        self.arm_election();
        self.events.push(Event::Removed);
    }

    /// Builds a pending reply to a non-member. A refused pre-vote carries the removal notice.
    #[inline(never)]
    pub(super) fn reply_to_non_member(
        &mut self,
        memory: &[u8],
        ready: Ready<'_>,
        out: &mut Transmit<'_>,
    ) -> Option<()> {
        let removed_at = self.removed_at(memory);
        for non_member in self.non_members.iter_mut() {
            let to = non_member.identity;
            // An unsolicited removal notice waits until the removal is committed.
            let is_early = removed_at.is_none() && non_member.replies == Replies::REMOVAL_NOTICE;
            if is_early || !ready.has(to.node) {
                continue;
            }
            out.to = to.node;
            if self
                .storage
                .reply(&mut non_member.replies, to, out)
                .is_some()
            {
                if let Body::PreVoteReply(reply) = &mut out.message.body
                    && !reply.is_granted
                {
                    reply.removed_at = removed_at;
                }
                self.non_members
                    .retain(|non_member| non_member.replies.is_pending());
                return Some(());
            }
        }
        None
    }

    /// The removal notice for non-members: the last committed entry, provided that the active
    /// configuration is committed.
    fn removed_at(&self, memory: &[u8]) -> Option<EntryId> {
        if self.membership.index > self.commit {
            return None;
        }
        let term = self.window.term(memory, self.commit)?;
        Some(EntryId::new(self.commit, term))
    }

    #[inline(never)]
    pub(super) fn on_vote(&mut self, sender: Identity, request: &Vote) -> Option<DropReason> {
        if request.last.term > self.term() {
            return Some(DropReason::Malformed);
        }
        // A node that follows a leader in this term knows that the election is over.
        let can_vote = matches!(self.role, Role::Follower(None) | Role::PreCandidate(_));
        // Check stickiness again: the term may have come from another message, just after the old
        // leader was heard from.
        if can_vote
            && (request.is_transfer || !self.is_sticky())
            && self.storage.vote().is_none()
            && request.last.is_up_to_date_with(self.window.last())
        {
            self.storage.vote_for(sender);
            self.mark_dirty();
            // Give the candidate time to win.
            self.become_follower();
            self.arm_election();
        }
        if let Some(replies) = self.replies_to(sender) {
            replies.vote = true;
        }
        None
    }

    #[inline(never)]
    pub(super) fn on_vote_reply(
        &mut self,
        memory: &mut [u8],
        sender: Identity,
        reply: &VoteReply,
    ) -> Result<(), Refusal> {
        let Some(member) = find_identity(&self.slots, sender) else {
            return Err(DropReason::Stranger.into());
        };
        if let Role::Candidate(votes) = &mut self.role {
            votes.count(member, reply.is_granted);
            self.count_votes(memory)?;
        } else {
            self.note_late(reply.is_granted && self.is_role(RoleName::PreCandidate));
        }
        Ok(())
    }

    /// The pending replies to `to`, which the next poll will send. Only the two most recent
    /// non-members are tracked.
    #[inline(never)]
    pub(super) fn replies_to(&mut self, to: Identity) -> Option<&mut Replies> {
        if let Some(member) = find_identity(&self.slots, to) {
            self.sending.reply_due.insert(member);
            return self.slot_mut(member).map(|slot| &mut slot.replies);
        }
        if !self
            .non_members
            .iter()
            .any(|non_member| non_member.identity == to)
        {
            let (identity, replies) = (to, Replies::default());
            push_non_member(&mut self.non_members, NonMember { identity, replies });
        }
        let mut non_members = self.non_members.iter_mut();
        let non_member = non_members.find(|non_member| non_member.identity == to)?;
        Some(&mut non_member.replies)
    }

    pub(super) fn is_role(&self, role: RoleName) -> bool {
        self.role_name() == role
    }
}

/// Adds a non-member, and evicts the oldest if the list is full.
#[inline(never)]
pub(super) fn push_non_member(non_members: &mut NonMembers, non_member: NonMember) {
    if non_members.is_full() {
        move_to_end(non_members, 0);
        non_members.pop();
    }
    let _ = non_members.push(non_member);
}

impl Votes {
    /// Records a response. A grant overrides a refusal, since it answers a repeated request.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn count(&mut self, member: Member, is_granted: bool) {
        if is_granted {
            self.granted.insert(member);
            self.refused.remove(member);
        } else if !self.granted.contains(member) {
            self.refused.insert(member);
        }
    }
}
