//! Three-phase commit (3PC), which does not block on a crashed coordinator. **It is unsafe under a
//! network partition.**
//!
//! Between the votes and the decision, a pre-commit phase tells all members that all voted yes
//! `[Skeen81]`. If the coordinator crashes, the others can then finish alone. They commit if one of
//! them is pre-committed. Otherwise no member can have committed, and they abort.
//!
//! That needs a perfect failure detector, and here a member that does not answer in time counts as
//! crashed. If a link is cut instead, both sides continue, and one may commit while the other
//! aborts. `tests/three_phase.rs` finds that by exhaustive search, and finds no violation without a
//! cut. This module exists for comparison. Use [`Coordinator`](super::Coordinator), or Paxos Commit
//! if a coordinator may be down for long.
//!
//! # Assumptions
//!
//! No message is lost or duplicated, and no member pauses. All clocks run at one rate and never
//! jump. Every message arrives within the timeout `patience` divided by the number of members, and
//! all members start within that time too.
//!
//! Each member runs one [`Site`] for each transaction, and the coordinator is called the *leader*.
//! A site stores nothing, so a member that has crashed must not start another one. It must ask the
//! other members for the outcome.

use clocks::{Duration, Instant, Latest, Reading};
use quorum::{Member, MemberSet};

use super::{Decision, Vote};

/// A member's progress in the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum State {
    /// The member has voted yes.
    Ready,
    /// The member knows that all have voted yes.
    PreCommitted,
    /// The member knows the outcome.
    Decided(Decision),
}

/// A three-phase commit message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message {
    /// The leader's request for a member's state.
    Ask,
    /// The reply, with the member's state.
    Tell(State),
    /// The leader tells a member to move to this state.
    Move(State),
}

/// Whether this member leads, and in which phase.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Role {
    /// Waits for the leader's requests.
    Following,
    /// Leads, and collects the states of the others.
    Asking,
    /// Leads, and waits for the others to confirm the pre-commit.
    PreCommitting,
}

/// One member of a transaction. The surviving member with the lowest number leads.
#[doc(alias = "3PC")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Site {
    /// The other members. None of these sets contains this member.
    others: MemberSet,
    /// The members that precede this one as leader.
    earlier: MemberSet,
    /// The members that are not suspected to have crashed.
    alive: MemberSet,
    state: State,
    role: Role,
    /// The members that have answered the latest request.
    heard: MemberSet,
    /// Whether some member is known to be pre-committed, which shows that all voted yes.
    is_unanimous: bool,
    /// The members to which the latest request or the outcome must still be sent.
    unsent: MemberSet,
    /// The leader, if it waits for this member's reply.
    asked: Option<Member>,
    /// When the current wait began.
    since: Instant,
    /// The current time: the latest clock reading, corrected if it was far in the future.
    latest: Latest,
    /// The timeout after which a silent member counts as crashed.
    patience: Duration,
}

/// All members with a lower number than the single member of this set. Subtracting one from a
/// single bit sets all bits below it.
const fn before(member: MemberSet) -> MemberSet {
    MemberSet::from_bits(member.bits().wrapping_sub(1))
}

impl Site {
    /// Creates a member with its vote. A peer that does not answer within `patience` counts as
    /// crashed.
    #[must_use]
    pub fn new(now: Instant, me: Member, sites: MemberSet, vote: Vote, patience: Duration) -> Self {
        let me = MemberSet::single(me);
        let others = sites.difference(me);
        let earlier = before(me);
        let state = match vote {
            Vote::Yes | Vote::ReadOnly if others.is_empty() => State::Decided(Decision::Commit),
            Vote::Yes | Vote::ReadOnly => State::Ready,
            Vote::No => State::Decided(Decision::Abort),
        };

        // The lowest member leads at once. This repeats `begin_phase`, because calling it would
        // copy the new `Site`, which links `memcpy` and costs flash.
        let (role, unsent) = if others.intersection(earlier).is_empty() {
            (Role::Asking, others)
        } else {
            (Role::Following, MemberSet::EMPTY)
        };
        Self {
            others,
            earlier,
            alive: others,
            state,
            role,
            heard: MemberSet::EMPTY,
            is_unanimous: false,
            unsent,
            asked: None,
            since: now,
            latest: Latest::new(now),
            patience: patience.max(Duration::from_micros(1)),
        }
    }

    /// The outcome, once it is known here.
    #[must_use]
    pub const fn decision(&self) -> Option<Decision> {
        match self.state {
            State::Decided(decision) => Some(decision),
            State::Ready | State::PreCommitted => None,
        }
    }

    /// Handles a message.
    pub fn handle_message(&mut self, now: Instant, from: Member, message: Message) {
        self.observe(now);
        let sender = MemberSet::single(from);
        match message {
            Message::Tell(state) => return self.on_reply(sender, state),
            Message::Ask => {}
            Message::Move(state) => {
                if self.decision().is_none() {
                    self.state = state;
                }
            }
        }

        // The sender leads, so the members before it have crashed. A member that still waited for
        // them would be suspected itself, and there would be two leaders.
        self.alive = self.alive.difference(before(sender));
        self.since = self.latest.now();
        // The leader waits for a reply to everything but the decision.
        if !matches!(message, Message::Move(State::Decided(_))) {
            self.asked = Some(from);
        }
    }

    /// Handles the timer. Members that have not answered in time count as crashed.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        let now = self.latest.now();
        if self.decision().is_some() || now < self.deadline() {
            return;
        }

        self.since = now;
        match self.role {
            Role::Following => {
                // Suspect the leader: it is the lowest live member, so clear the lowest set bit.
                // Take over if no earlier member is left.
                let alive = self.alive.bits();
                self.alive = MemberSet::from_bits(alive & alive.wrapping_sub(1));
                if self.alive.intersection(self.earlier).is_empty() {
                    self.begin_phase(Role::Asking);
                }
            }
            Role::Asking | Role::PreCommitting => self.alive = self.heard,
        }
        self.maybe_advance();
    }

    /// The next message to send, and its receiver.
    pub fn poll_transmit(&mut self) -> Option<(Member, Message)> {
        if let Some(to) = self.asked.take() {
            return Some((to, Message::Tell(self.state)));
        }
        let to = self.unsent.iter().next()?;
        self.unsent.remove(to);
        let message = match self.role {
            Role::Asking if self.decision().is_none() => Message::Ask,
            _ => Message::Move(self.state),
        };
        Some((to, message))
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let next = self.latest.poll_timeout().unwrap_or(self.deadline());
        self.decision().is_none().then_some(next)
    }

    /// Takes a clock reading. After a correction of the clock, the wait begins again.
    #[inline(never)]
    fn observe(&mut self, now: Instant) {
        if let Reading::Corrected { .. } = self.latest.observe(now) {
            self.since = self.latest.now();
        }
    }

    /// The end of the current wait. A follower waits twice as long, because its leader may be
    /// waiting for a crashed member.
    #[inline(never)]
    fn deadline(&self) -> Instant {
        let deadline = self.since.saturating_add(self.patience);
        match self.role {
            Role::Following => deadline.saturating_add(self.patience),
            Role::Asking | Role::PreCommitting => deadline,
        }
    }

    /// Begins a phase as the leader, and queues its request for all live members.
    #[inline(never)]
    fn begin_phase(&mut self, role: Role) {
        self.role = role;
        self.heard = MemberSet::EMPTY;
        self.unsent = self.alive;
        self.since = self.latest.now();
    }

    /// Handles a member's reply to the leader.
    fn on_reply(&mut self, sender: MemberSet, state: State) {
        if self.role == Role::Following || self.decision().is_some() {
            return;
        }
        match state {
            State::Decided(decision) => return self.decide(decision),
            State::PreCommitted => self.is_unanimous = true,
            // A late reply to the previous phase.
            State::Ready if self.role == Role::PreCommitting => return,
            State::Ready => {}
        }
        self.heard = self.heard.union(sender);
        self.maybe_advance();
    }

    /// Advances to the next phase once all live members have answered.
    fn maybe_advance(&mut self) {
        while self.decision().is_none() && self.alive.is_subset(self.heard) {
            // A member that voted no replies with its decision, so if all have replied, all voted
            // yes.
            let is_unanimous = self.is_unanimous || self.heard == self.others;
            match self.role {
                Role::Following => return,
                Role::Asking if is_unanimous || self.state == State::PreCommitted => {
                    self.state = State::PreCommitted;
                    self.begin_phase(Role::PreCommitting);
                }
                // No survivor is pre-committed, so no member has committed.
                Role::Asking => self.decide(Decision::Abort),
                Role::PreCommitting => self.decide(Decision::Commit),
            }
        }
    }

    fn decide(&mut self, decision: Decision) {
        self.state = State::Decided(decision);
        self.unsent = self.alive;
    }
}
