//! Three-phase commit (3PC), which does not block on a crashed coordinator. **It is unsafe under a
//! network partition.**
//!
//! Between the votes and the decision all members are told that all have said yes `[Skeen81]`. So if the coordinator crashes, the others
//! find out by themselves. If one of them has heard that all said yes, they commit. Otherwise they abort, for nobody can have committed.
//!
//! That works if the members know which of them have crashed. Here a member that does not answer in time counts as crashed. If a link is
//! cut instead, both sides go on without each other: one commits, and the other one aborts. `tests/three_phase.rs` finds that history among
//! all there are, and finds none without a cut. This module is here to be compared with. Take [`Coordinator`](super::Coordinator), and
//! several of them if one may be gone for long.
//!
//! # Assumptions
//!
//! No message is lost or duplicated, and no member pauses. All clocks run at one rate and never jump.
//! Every message arrives within `patience` divided by the number of members, and all members start
//! within that time too.
//!
//! There is one machine for each transaction and member. It stores nothing, so a member that has
//! crashed must not start another one. It asks the others for the outcome.

use clocks::{Duration, Instant, Latest, Reading};
use quorum::{Member, MemberSet};

use super::{Decision, Vote};

/// How far a member is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum State {
    /// It has said yes.
    Ready,
    /// It knows that all have said yes.
    PreCommitted,
    /// It knows the outcome.
    Decided(Decision),
}

/// What members say to each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message {
    /// The leader asks how far the others are.
    Ask,
    /// That far.
    Tell(State),
    /// The leader wants the others to be that far.
    Move(State),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Office {
    Follows,
    Asks,
    PreCommits,
}

/// One member of a transaction. Of those that are left, the first one leads.
#[doc(alias = "3PC")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Site {
    /// The other members. No set here has this one.
    others: MemberSet,
    /// Those that lead before this one.
    earlier: MemberSet,
    /// Those that answer in time.
    alive: MemberSet,
    state: State,
    office: Office,
    /// Those that have answered the latest question.
    heard: MemberSet,
    /// Somebody knows that all have said yes.
    is_unanimous: bool,
    /// Those that are still to be sent the latest question, or the outcome.
    unsent: MemberSet,
    /// The member that has asked.
    asked: Option<Member>,
    /// When the current wait began.
    since: Instant,
    latest: Latest,
    patience: Duration,
}

/// All members before the only one in this set.
const fn before(member: MemberSet) -> MemberSet {
    MemberSet::from_bits(member.bits().wrapping_sub(1))
}

impl Site {
    /// A member that votes like this. One that does not answer within `patience` is taken for dead.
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
        // This repeats `ask`. Calling that would copy the value, and link `memcpy` for it.
        let (office, unsent) = match others.intersection(earlier).is_empty() {
            true => (Office::Asks, others),
            false => (Office::Follows, MemberSet::EMPTY),
        };
        Self {
            others,
            earlier,
            alive: others,
            state,
            office,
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

    /// A message has arrived.
    pub fn handle_message(&mut self, now: Instant, from: Member, message: Message) {
        self.observe(now);
        let sender = MemberSet::single(from);
        match message {
            Message::Tell(state) => return self.on_told(sender, state),
            Message::Ask => {}
            Message::Move(state) => {
                if self.decision().is_none() {
                    self.state = state;
                }
            }
        }
        // The sender leads, so those before it are dead. A member that still waited for them would
        // be taken for dead itself, and two would lead.
        self.alive = self.alive.difference(before(sender));
        self.since = self.latest.now();
        if !matches!(message, Message::Move(State::Decided(_))) {
            self.asked = Some(from);
        }
    }

    /// Time has passed. Members that should have said something by now, and have not, are taken for dead.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.observe(now);
        let now = self.latest.now();
        if self.decision().is_some() || now < self.deadline() {
            return;
        }
        self.since = now;
        match self.office {
            Office::Follows => {
                // The leader is the lowest bit.
                let alive = self.alive.bits();
                self.alive = MemberSet::from_bits(alive & alive.wrapping_sub(1));
                if self.alive.intersection(self.earlier).is_empty() {
                    self.ask(Office::Asks);
                }
            }
            Office::Asks | Office::PreCommits => self.alive = self.heard,
        }
        self.maybe_go_on();
    }

    /// The next message.
    pub fn poll_transmit(&mut self) -> Option<(Member, Message)> {
        if let Some(to) = self.asked.take() {
            return Some((to, Message::Tell(self.state)));
        }
        let to = self.unsent.iter().next()?;
        self.unsent.remove(to);
        let message = match self.office {
            Office::Asks if self.decision().is_none() => Message::Ask,
            _ => Message::Move(self.state),
        };
        Some((to, message))
    }

    /// When [`handle_timeout`](Self::handle_timeout) is wanted next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let next = self.latest.poll_timeout().unwrap_or(self.deadline());
        self.decision().is_none().then_some(next)
    }

    /// When the clock is corrected, the wait begins again.
    #[inline(never)]
    fn observe(&mut self, now: Instant) {
        if let Reading::Corrected { .. } = self.latest.observe(now) {
            self.since = self.latest.now();
        }
    }

    /// A follower waits twice as long, because its leader may wait for a dead member in silence.
    #[inline(never)]
    fn deadline(&self) -> Instant {
        let deadline = self.since.saturating_add(self.patience);
        match self.office {
            Office::Follows => deadline.saturating_add(self.patience),
            Office::Asks | Office::PreCommits => deadline,
        }
    }

    #[inline(never)]
    fn ask(&mut self, office: Office) {
        (self.office, self.heard) = (office, MemberSet::EMPTY);
        self.unsent = self.alive;
        self.since = self.latest.now();
    }

    fn on_told(&mut self, sender: MemberSet, state: State) {
        if self.office == Office::Follows || self.decision().is_some() {
            return;
        }
        match state {
            State::Decided(decision) => return self.decide(decision),
            State::PreCommitted => self.is_unanimous = true,
            // A late answer to the question before.
            State::Ready if self.office == Office::PreCommits => return,
            State::Ready => {}
        }
        self.heard = self.heard.union(sender);
        self.maybe_go_on();
    }

    /// Goes on when all have answered, if there is anybody to ask.
    fn maybe_go_on(&mut self) {
        while self.decision().is_none() && self.alive.is_subset(self.heard) {
            let is_unanimous = self.is_unanimous || self.heard == self.others;
            match self.office {
                Office::Follows => return,
                Office::Asks if is_unanimous || self.state == State::PreCommitted => {
                    self.state = State::PreCommitted;
                    self.ask(Office::PreCommits);
                }
                // Nobody that is left knows that all have said yes, so nobody has committed.
                Office::Asks => self.decide(Decision::Abort),
                Office::PreCommits => self.decide(Decision::Commit),
            }
        }
    }

    fn decide(&mut self, decision: Decision) {
        self.state = State::Decided(decision);
        self.unsent = self.alive;
    }
}
