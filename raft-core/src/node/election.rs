//! Leader election, with pre-vote and leader stickiness.
//!
//! On an election timeout a node first runs a pre-vote, `[Ongaro14 §9.6]`. Otherwise a partitioned
//! node would return with a high term and depose a working leader. Pre-vote does not stop a removed
//! node whose log is up to date, so a node that has heard from a leader within the stickiness
//! period refuses both votes and pre-votes, `[Ongaro14 §4.2.3]`.
//!
//! The leader notifies a removed member once, when the removal commits. A voter that misses this
//! would request pre-votes forever, so the remaining members repeat the notice in their replies:
//! "the log is committed up to this entry, and you are not a member". If that entry is beyond the
//! removed node's log, the node has no later configuration and no majority would elect it. It stops
//! campaigning until a leader adds it again. This costs 12 bytes in a rare message.
//!
//! A learner never campaigns, even if it has the newest log, so a group may need one node more than
//! a majority. A node that is a learner by its own log, and a voter by the others', refuses its
//! vote to candidates that lack its entries until their leader returns. Raft guarantees no progress
//! in this case; see the test `learner_with_the_newest_log_is_needed_by_who_knows_it_as_a_voter`.
//!
//! A group of one is not a special case: its own vote and entries count once they are durable.
//!
//! # Deviations
//!
//! A candidate sends `RequestVote` only after its term, its own vote and its log are durable; the
//! paper lets it send at once. Otherwise a candidate could crash before the write, restart with a
//! shorter log, campaign in the same term, and count the votes granted earlier.

use quorum::{Member, MemberSet};

use super::handle::Refusal;
use super::outbox::Ready;
use super::{Ballots, Guest, Guests, Node, Owed, Role, Timer};
use crate::error::Fault;
use crate::event::{DropReason, Event};
use crate::message::{Body, PreVote, PreVoteReply, Transmit, Vote, VoteReply};
use crate::slices::move_to_end;
use crate::slot::{Replies, find_identity};
use crate::types::{EntryId, Identity, LogIndex, RoleName, Round, Term};

impl Node {
    /// Whether this node leads, or has heard from a leader within the stickiness period.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn is_sticky(&self) -> bool {
        self.is_leader() || self.now < self.sticky_until || self.is_sticky_as_before()
    }

    /// Records contact with the leader: restarts the stickiness period and the election timeout.
    pub(super) fn mark_heard(&mut self) {
        self.sticky_until = self.now.saturating_add(self.current.stickiness);
        self.election_base = self.now;
        if !self.timers.is_set(Timer::Election) {
            self.mark_awake();
            self.arm_election();
        }
    }

    /// Picks a new random election timeout. A node that cannot campaign has no election timer.
    pub(super) fn arm_election(&mut self) {
        if !self.is_electable() {
            self.timers.clear(Timer::Election);
            return;
        }
        let min = self
            .config
            .election_timeout_min
            .max(self.current.stickiness)
            .saturating_add(self.config.lag());
        let spread = self
            .config
            .election_timeout_max
            .saturating_sub(self.config.election_timeout_min);
        self.election_base = self.now;
        self.election_timeout = self.jitter.between(min, min.saturating_add(spread));
        let deadline = self.now.saturating_add(self.election_timeout);
        self.timers.set(Timer::Election, deadline);
    }

    pub(super) fn enter_term(&mut self, term: Term) {
        self.vault.enter_term(term);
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
        (self.append_due, self.ask_due) = (MemberSet::EMPTY, MemberSet::EMPTY);
        self.set_leader(None);
        if !self.timers.is_set(Timer::Election) {
            self.arm_election();
        }
    }

    pub(super) fn follow(&mut self, leader: Identity) {
        self.become_follower();
        self.role = Role::Follower(Some(Owed {
            leader,
            verified: LogIndex::ZERO,
            verified_sent: LogIndex::ZERO,
            round: Round::ZERO,
            round_sent: Round::ZERO,
            reject: None,
            chunk: None,
            repeat: false,
            room_sent: u32::MAX,
            quiet_round: Round::ZERO,
        }));
        self.set_leader(Some(leader.node));
        self.greet_unknown();
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn change_role(&mut self, role: Role) {
        let before = self.role_name();
        self.role = role;
        let now = self.role_name();
        if before != now {
            self.events.push(Event::RoleChanged {
                role: now,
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

    /// Starts a pre-vote, unless the leader was heard from after the timer was armed.
    pub(super) fn on_election_timeout(&mut self) {
        let deadline = self.election_base.saturating_add(self.election_timeout);
        if self.now < deadline {
            self.timers.set(Timer::Election, deadline);
            return;
        }
        self.arm_election();
        // While the node's own vote is being written, a new term would only restart that wait.
        let is_waiting = self.is_role(RoleName::Candidate) && !self.may_ask();
        // The timer may have been armed before this node's removal was committed.
        let is_promised = self.is_sticky_as_before();
        if !self.is_stalled && !is_waiting && !is_promised && self.is_electable() {
            self.become_pre_candidate();
        }
    }

    /// Starts a pre-vote.
    pub(super) fn become_pre_candidate(&mut self) {
        if !self.may_take_office() {
            return;
        }
        self.attempt = self.attempt.wrapping_add(1);
        self.become_follower();
        let granted = self.current.me.map(MemberSet::single).unwrap_or_default();
        self.change_role(Role::PreCandidate(Ballots {
            granted,
            refused: MemberSet::EMPTY,
            is_transfer: false,
        }));
        self.ask_voters();
        self.count_pre_votes();
    }

    /// Whether the log has room for a leader's first entry and a next term exists. Emits an event
    /// if not.
    pub(super) fn may_take_office(&mut self) -> bool {
        if !self.window.has_room_for_office() {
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
    pub(super) fn become_successor(&mut self) {
        self.become_follower();
        self.become_candidate();
        if let Role::Candidate(ballots) = &mut self.role {
            ballots.is_transfer = true;
        }
    }

    fn ask_voters(&mut self) {
        self.ask_due = self.current.voters.members().intersection(self.peers());
        self.greet_unknown();
        let interval = self.config.heartbeat_interval;
        self.timers
            .set(Timer::Heartbeat, self.now.saturating_add(interval));
    }

    /// Resends the request to voters that have not responded, in case a message was lost.
    pub(super) fn ask_again(&mut self) {
        let (Role::PreCandidate(ballots) | Role::Candidate(ballots)) = &self.role else {
            return;
        };
        let answered = ballots.granted.union(ballots.refused);
        if self.may_ask() {
            self.ask_voters();
            self.ask_due = self.ask_due.difference(answered);
        }
    }

    /// Whether requests may be sent. A pre-vote binds no one, but a vote request needs the term,
    /// the node's own vote and the log to be durable.
    fn may_ask(&self) -> bool {
        match self.role {
            Role::PreCandidate(_) => true,
            Role::Candidate(_) => self.vault.is_settled(self.window.last().index),
            Role::Follower(_) | Role::Leader(_) => false,
        }
    }

    fn become_candidate(&mut self) {
        let Some(term) = self.term().next() else {
            return;
        };
        self.vault.enter_term(term);
        let me = self.vault.identity;
        self.vault.vote_for(me);
        self.mark_dirty();
        self.timers.clear(Timer::Heartbeat);
        self.ask_due = MemberSet::EMPTY;
        self.change_role(Role::Candidate(Ballots::default()));
        self.arm_election();
    }

    /// Counts the candidate's own vote and sends its requests, now that term and vote are durable.
    pub(super) fn on_own_vote_durable(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        let me = self.current.me.map(MemberSet::single).unwrap_or_default();
        if !self.may_ask() {
            return Ok(());
        }
        if let Role::Candidate(ballots) = &mut self.role {
            ballots.granted = ballots.granted.union(me);
            // The election timeout starts when the requests can be sent.
            self.arm_election();
            self.ask_again();
        }
        self.count_votes(memory)
    }

    fn count_votes(&mut self, memory: &mut [u8]) -> Result<(), Fault> {
        let Role::Candidate(ballots) = &self.role else {
            return Ok(());
        };
        let has_won = self.current.voters.is_quorum(ballots.granted);
        if has_won && self.vault.is_settled(self.window.last().index) {
            self.become_leader(memory)?;
        }
        Ok(())
    }

    fn count_pre_votes(&mut self) {
        let Role::PreCandidate(ballots) = &self.role else {
            return;
        };
        if self.current.voters.is_quorum(ballots.granted) {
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
        self.rouse_for(sender, request);
        let granted = !self.is_sticky()
            && term >= self.term()
            && request.last.term <= term
            && request.last.is_up_to_date_with(self.window.last());
        if let Some(replies) = self.replies_to(sender) {
            (replies.pre_vote, replies.attempt) = (Some(granted), request.attempt);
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
        let removed_at = removed_at.filter(|place| !last.is_up_to_date_with(*place));
        let is_following = self.is_following(sender);
        match &mut self.role {
            Role::PreCandidate(ballots) if reply.attempt == self.attempt => {
                if let Some(place) = removed_at {
                    self.become_removed(place);
                } else {
                    ballots.count(member, reply.is_granted);
                    self.count_pre_votes();
                }
            }
            // An unsolicited notice from this node's leader.
            Role::Follower(_) if is_following => {
                if let Some(place) = removed_at {
                    self.become_removed(place);
                }
            }
            Role::PreCandidate(_) | Role::Follower(_) | Role::Candidate(_) | Role::Leader(_) => {}
        }
        None
    }

    /// Stops campaigning after a removal notice. Once the log reaches the given entry, the
    /// configurations in the log decide again.
    fn become_removed(&mut self, place: EntryId) {
        self.current.removed_below = place;
        self.become_follower();
        self.arm_election();
        self.events.push(Event::Removed);
    }

    /// Builds a pending reply to a non-member. A refused pre-vote carries the removal notice.
    #[inline(never)]
    pub(super) fn reply_to_guest(
        &mut self,
        memory: &[u8],
        ready: Ready<'_>,
        out: &mut Transmit<'_>,
    ) -> Option<()> {
        let removed_at = self.removed_at(memory);
        for guest in self.guests.iter_mut() {
            let to = guest.identity;
            // An unsolicited removal notice waits until the removal is committed.
            let is_early = removed_at.is_none() && guest.replies == Replies::FAREWELL;
            if is_early || !ready.has(to.node) {
                continue;
            }
            out.to = to.node;
            if self.vault.reply(&mut guest.replies, to, out).is_some() {
                if let Body::PreVoteReply(reply) = &mut out.message.body
                    && !reply.is_granted
                {
                    reply.removed_at = removed_at;
                }
                self.guests.retain(|guest| guest.replies.is_owed());
                return Some(());
            }
        }
        None
    }

    /// The removal notice for non-members: the last committed entry, provided that the active
    /// configuration is committed.
    fn removed_at(&self, memory: &[u8]) -> Option<EntryId> {
        if self.current.index > self.commit {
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
            && self.vault.vote().is_none()
            && request.last.is_up_to_date_with(self.window.last())
        {
            self.vault.vote_for(sender);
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
        if let Role::Candidate(ballots) = &mut self.role {
            ballots.count(member, reply.is_granted);
            self.count_votes(memory)?;
        }
        Ok(())
    }

    /// The pending replies to `to`, which the next poll will send. Only the two most recent
    /// non-members are tracked.
    #[inline(never)]
    pub(super) fn replies_to(&mut self, to: Identity) -> Option<&mut Replies> {
        if let Some(member) = find_identity(&self.slots, to) {
            self.reply_due.insert(member);
            return self.slot_mut(member).map(|slot| &mut slot.replies);
        }
        if !self.guests.iter().any(|guest| guest.identity == to) {
            let (identity, replies) = (to, Replies::default());
            push_guest(&mut self.guests, Guest { identity, replies });
        }
        let mut guests = self.guests.iter_mut();
        let guest = guests.find(|guest| guest.identity == to)?;
        Some(&mut guest.replies)
    }

    pub(super) fn is_role(&self, role: RoleName) -> bool {
        self.role_name() == role
    }
}

/// Adds a non-member, and evicts the oldest if the list is full.
#[inline(never)]
pub(super) fn push_guest(guests: &mut Guests, guest: Guest) {
    if guests.is_full() {
        move_to_end(guests, 0);
        guests.pop();
    }
    let _ = guests.push(guest);
}

impl Ballots {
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
