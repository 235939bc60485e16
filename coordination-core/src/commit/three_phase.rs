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
//! There is one machine for each transaction and member. A member that has crashed takes no further part, and asks the others for the
//! outcome.

use clocks::{Duration, Instant};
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
    me: Member,
    sites: MemberSet,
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
    timer: Instant,
    patience: Duration,
}

impl Site {
    /// A member that votes like this. One that does not answer within `patience` is taken for dead.
    #[must_use]
    pub fn new(now: Instant, me: Member, sites: MemberSet, vote: Vote, patience: Duration) -> Self {
        let state = match vote {
            Vote::Yes | Vote::ReadOnly => State::Ready,
            Vote::No => State::Decided(Decision::Abort),
        };
        let mut site = Self {
            me,
            sites,
            alive: sites,
            state,
            office: Office::Follows,
            heard: MemberSet::EMPTY,
            is_unanimous: false,
            unsent: MemberSet::EMPTY,
            asked: None,
            timer: now,
            patience: patience.max(Duration::from_micros(1)),
        };
        site.follow_or_lead(now);
        site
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
        match message {
            Message::Tell(state) => return self.on_told(now, from, state),
            Message::Ask => {}
            Message::Move(state) => {
                if self.decision().is_none() {
                    self.state = state;
                }
            }
        }
        if !matches!(message, Message::Move(State::Decided(_))) {
            self.asked = Some(from);
        }
        self.timer = now.saturating_add(self.patience.saturating_mul(2));
    }

    /// Time has passed. Members that should have said something by now, and have not, are taken for dead.
    pub fn handle_timeout(&mut self, now: Instant) {
        if self.poll_timeout().is_none_or(|timer| now < timer) {
            return;
        }
        match self.office {
            Office::Follows => {
                let leader = self.alive.iter().find(|site| *site != self.me);
                leader.map(|leader| self.alive.remove(leader));
                self.follow_or_lead(now);
            }
            Office::Asks | Office::PreCommits => {
                self.alive = self.heard;
                self.maybe_go_on(now);
            }
        }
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
        self.decision().is_none().then_some(self.timer)
    }

    fn follow_or_lead(&mut self, now: Instant) {
        if self.alive.iter().next() == Some(self.me) {
            self.ask(now, Office::Asks);
            self.maybe_go_on(now);
        } else {
            // The leader may wait for a dead member, and say nothing for that long.
            self.timer = now.saturating_add(self.patience.saturating_mul(2));
        }
    }

    fn ask(&mut self, now: Instant, office: Office) {
        let me = MemberSet::single(self.me);
        (self.office, self.heard) = (office, me);
        self.unsent = self.alive.difference(me);
        self.timer = now.saturating_add(self.patience);
    }

    fn on_told(&mut self, now: Instant, from: Member, state: State) {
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
        self.heard.insert(from);
        self.maybe_go_on(now);
    }

    /// Goes on when all have answered, if there is anybody to ask.
    fn maybe_go_on(&mut self, now: Instant) {
        while self.decision().is_none() && self.alive.is_subset(self.heard) {
            let is_unanimous = self.is_unanimous || self.heard == self.sites;
            match self.office {
                Office::Follows => return,
                Office::Asks if is_unanimous || self.state == State::PreCommitted => {
                    self.state = State::PreCommitted;
                    self.ask(now, Office::PreCommits);
                }
                // Nobody that is left knows that all have said yes, so nobody has committed.
                Office::Asks => self.decide(Decision::Abort),
                Office::PreCommits => self.decide(Decision::Commit),
            }
        }
    }

    fn decide(&mut self, decision: Decision) {
        self.state = State::Decided(decision);
        self.unsent = self.alive.difference(MemberSet::single(self.me));
    }
}
