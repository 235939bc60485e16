//! The highest member that answers leads.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::{Leader, bid};
use crate::countdown::Countdown;
use crate::fence::Token;

/// What members say to each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum BullyMessage {
    /// To those above: is anybody there?
    Election,
    /// To one below: yes, and I take over. The greatest token that I have heard of.
    Answer(Option<Token>),
    /// I lead, with this token.
    Victory(Token),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Phase {
    Follows,
    /// Has asked those above.
    Asks,
    /// One of them has answered, and should win.
    Yields,
    /// Nobody above answers. Leads as soon as the bid is stored.
    Bids(Token),
    /// The bid was not stored in time. The member is silent, so that one below it can win.
    Stalled(Token),
    Leads(Token),
}

/// A member of the bully algorithm. `[GarciaMolina82]`
///
/// Messages: in the worst case one for each pair of members. 88 bytes, constant time.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Bully {
    me: Member,
    members: MemberSet,
    phase: Phase,
    leader: Option<Token>,
    latest: Option<Token>,
    unsent: MemberSet,
    /// Those that are to hear that this one is there.
    asked: MemberSet,
    countdown: Countdown,
}

impl Bully {
    /// A member that has stored this token, if any. A member that does not answer within `patience` is taken for dead.
    #[must_use]
    pub fn restore(
        now: Instant,
        me: Member,
        members: MemberSet,
        stored: Option<Token>,
        patience: Duration,
    ) -> Self {
        Self {
            me,
            members,
            phase: Phase::Follows,
            leader: None,
            latest: stored,
            unsent: MemberSet::EMPTY,
            asked: MemberSet::EMPTY,
            countdown: Countdown::new(now, patience),
        }
    }

    /// The leader, as far as this member knows. Others may know another one.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        self.leader.map(Leader::of)
    }

    /// A message has arrived.
    pub fn handle_message(&mut self, now: Instant, from: Member, message: BullyMessage) {
        self.countdown.correct(now);
        match message {
            BullyMessage::Election => {
                self.asked.insert(from);
                match self.phase {
                    Phase::Follows => self.hold_election(now),
                    Phase::Leads(_) => {
                        self.unsent.insert(from);
                    }
                    Phase::Asks | Phase::Yields | Phase::Bids(_) | Phase::Stalled(_) => {}
                }
            }
            BullyMessage::Answer(latest) => {
                self.latest = self.latest.max(latest);
                match self.phase {
                    Phase::Asks if from > self.me => {
                        self.phase = Phase::Yields;
                        self.wait_for_leader(now);
                    }
                    // This one has slept, and there was another leader since.
                    Phase::Leads(token) if self.latest > Some(token) => self.become_bidding(now),
                    _ => {}
                }
            }
            BullyMessage::Victory(token) => self.on_victory(now, from, token),
        }
    }

    /// Time has passed. Too early is a no-op.
    pub fn handle_timeout(&mut self, now: Instant) {
        if !self.countdown.is_due(now) {
            return;
        }
        match self.phase {
            Phase::Follows | Phase::Yields => self.hold_election(now),
            Phase::Asks => self.become_bidding(now),
            Phase::Bids(token) | Phase::Stalled(token) => {
                self.phase = Phase::Stalled(token);
                self.countdown.restart(now);
            }
            Phase::Leads(_) => self.announce(now),
        }
    }

    /// The bid that has to be stored before anybody hears of it.
    #[must_use]
    pub const fn poll_persist(&self) -> Option<Token> {
        match self.phase {
            Phase::Bids(token) | Phase::Stalled(token) => Some(token),
            _ => None,
        }
    }

    /// This bid is stored.
    pub fn handle_persisted(&mut self, now: Instant, stored: Token) {
        if self.poll_persist() == Some(stored) {
            self.phase = Phase::Leads(stored);
            self.leader = Some(stored);
            self.announce(now);
        }
    }

    /// The next message.
    pub fn poll_transmit(&mut self) -> Option<(Member, BullyMessage)> {
        if let Phase::Stalled(_) = self.phase {
            return None;
        }
        if let Some(to) = self.asked.iter().next() {
            self.asked.remove(to);
            return Some((to, BullyMessage::Answer(self.latest)));
        }
        let to = self.unsent.iter().next()?;
        self.unsent.remove(to);
        let message = match self.phase {
            Phase::Leads(token) => BullyMessage::Victory(token),
            _ => BullyMessage::Election,
        };
        Some((to, message))
    }

    /// When [`handle_timeout`](Self::handle_timeout) is wanted next.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        Some(self.countdown.poll_timeout())
    }

    fn on_victory(&mut self, now: Instant, from: Member, token: Token) {
        if Some(token) < self.latest {
            // It does not know how far things are.
            self.asked.insert(from);
            return;
        }
        self.latest = Some(token);
        if from > self.me {
            self.phase = Phase::Follows;
            self.leader = Some(token);
            self.unsent = MemberSet::EMPTY;
            self.wait_for_leader(now);
        } else if matches!(self.phase, Phase::Follows | Phase::Leads(_)) {
            // That is what gives the algorithm its name.
            self.hold_election(now);
        }
    }

    fn hold_election(&mut self, now: Instant) {
        let above = self.members.iter().filter(|member| *member > self.me);
        (self.phase, self.leader) = (Phase::Asks, None);
        self.unsent = above.collect();
        self.countdown.restart(now);
        if self.unsent.is_empty() {
            self.become_bidding(now);
        }
    }

    fn become_bidding(&mut self, now: Instant) {
        self.unsent = MemberSet::EMPTY;
        self.leader = None;
        self.countdown.restart(now);
        if let Some(bid) = bid(self.latest, self.me) {
            self.latest = Some(bid);
            self.phase = Phase::Bids(bid);
        }
    }

    fn announce(&mut self, now: Instant) {
        self.unsent = self.members.difference(MemberSet::single(self.me));
        self.countdown.restart(now);
    }

    /// A leader announces itself once in each timeout, and may miss two.
    fn wait_for_leader(&mut self, now: Instant) {
        self.countdown.restart(now);
        self.countdown.extend();
        self.countdown.extend();
    }
}
