//! The bully algorithm: the highest member that responds becomes the leader.
//!
//! A member that misses its leader sends `Election` to all higher members. If none answers within
//! one timeout, it bids and then announces `Victory`, which it repeats as a heartbeat. A *bid* is
//! the fencing token with which a member wants to lead. It is stored before it is sent, so that no
//! token is used twice.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::{Leader, bid};
use crate::countdown::Countdown;
use crate::fence::Token;

/// A message of the bully algorithm.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum BullyMessage {
    /// Starts an election. It goes to all higher members.
    Election,
    /// The sender is alive and takes over the election. It includes the greatest token that it
    /// knows.
    Answer(Option<Token>),
    /// Announces the sender as leader, with its token.
    Victory(Token),
}

/// This member's part in the current election.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Phase {
    /// Waiting for a leader's next announcement.
    Following,
    /// Waiting for a reply from a higher member.
    Asking,
    /// A higher member has replied, and should win.
    Yielding,
    /// No higher member replied. This one leads once its bid is stored.
    Bidding(Token),
    /// The bid was not stored in time. The member is silent, so that a lower member can win.
    Stalled(Token),
    /// Leading with this token, which is stored.
    Leading(Token),
}

/// A member of the bully algorithm. `[GarciaMolina82]`
///
/// An election takes at most one message for each pair of members. The state takes 88 bytes, and
/// calls take constant time.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Bully {
    me: Member,
    members: MemberSet,
    phase: Phase,
    /// The token of the current leader, if one is known.
    leader: Option<Token>,
    /// The greatest token that this member has seen or bid.
    latest: Option<Token>,
    /// The members that must still be sent an `Election` or, by a leader, a `Victory`.
    unsent: MemberSet,
    /// The members that must still be sent an `Answer`.
    asked: MemberSet,
    countdown: Countdown,
}

impl Bully {
    /// Starts a member from its stored token, if any. A peer that does not answer within `patience`
    /// counts as crashed.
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
            phase: Phase::Following,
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

    /// Handles a message.
    pub fn handle_message(&mut self, now: Instant, from: Member, message: BullyMessage) {
        self.countdown.correct(now);
        match message {
            BullyMessage::Election => {
                self.asked.insert(from);
                match self.phase {
                    Phase::Following => self.hold_election(now),
                    // The sender does not know of this leader, so repeat the announcement to it.
                    Phase::Leading(_) => {
                        self.unsent.insert(from);
                    }
                    Phase::Asking | Phase::Yielding | Phase::Bidding(_) | Phase::Stalled(_) => {}
                }
            }
            BullyMessage::Answer(latest) => {
                self.latest = self.latest.max(latest);
                match self.phase {
                    Phase::Asking if from > self.me => {
                        self.phase = Phase::Yielding;
                        self.wait_for_leader(now);
                    }
                    // There was another leader while this one was paused.
                    Phase::Leading(token) if self.latest > Some(token) => self.become_bidding(now),
                    _ => {}
                }
            }
            BullyMessage::Victory(token) => self.on_victory(now, from, token),
        }
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if !self.countdown.is_due(now) {
            return;
        }
        match self.phase {
            // The leader is silent, or the higher member that replied has not won.
            Phase::Following | Phase::Yielding => self.hold_election(now),
            // No higher member has replied, so all of them count as crashed.
            Phase::Asking => self.become_bidding(now),
            Phase::Bidding(token) | Phase::Stalled(token) => {
                self.phase = Phase::Stalled(token);
                self.countdown.restart(now);
            }
            Phase::Leading(_) => self.announce(now),
        }
    }

    /// The bid that must be stored before it is sent.
    #[must_use]
    pub const fn poll_persist(&self) -> Option<Token> {
        match self.phase {
            Phase::Bidding(token) | Phase::Stalled(token) => Some(token),
            _ => None,
        }
    }

    /// Reports that this bid is durable.
    pub fn handle_persisted(&mut self, now: Instant, stored: Token) {
        if self.poll_persist() == Some(stored) {
            self.phase = Phase::Leading(stored);
            self.leader = Some(stored);
            self.announce(now);
        }
    }

    /// The next message to send, and its receiver.
    pub fn poll_transmit(&mut self) -> Option<(Member, BullyMessage)> {
        // An `Answer` would make lower members yield to a member that cannot lead.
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
            Phase::Leading(token) => BullyMessage::Victory(token),
            _ => BullyMessage::Election,
        };
        Some((to, message))
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        Some(self.countdown.poll_timeout())
    }

    /// Handles a leader's announcement.
    fn on_victory(&mut self, now: Instant, from: Member, token: Token) {
        if Some(token) < self.latest {
            // The sender's token is stale, so tell it the latest.
            self.asked.insert(from);
            return;
        }

        self.latest = Some(token);
        if from > self.me {
            self.phase = Phase::Following;
            self.leader = Some(token);
            self.unsent = MemberSet::EMPTY;
            self.wait_for_leader(now);
        } else if matches!(self.phase, Phase::Following | Phase::Leading(_)) {
            // A lower member claims to lead, so bully it out.
            self.hold_election(now);
        }
    }

    /// Asks all higher members, or bids at once if there are none.
    fn hold_election(&mut self, now: Instant) {
        let above = self.members.iter().filter(|member| *member > self.me);
        self.phase = Phase::Asking;
        self.leader = None;
        self.unsent = above.collect();
        self.countdown.restart(now);
        if self.unsent.is_empty() {
            self.become_bidding(now);
        }
    }

    /// Makes a bid above all known tokens, which `poll_persist` then offers for storage.
    fn become_bidding(&mut self, now: Instant) {
        self.unsent = MemberSet::EMPTY;
        self.leader = None;
        self.countdown.restart(now);
        if let Some(bid) = bid(self.latest, self.me) {
            self.latest = Some(bid);
            self.phase = Phase::Bidding(bid);
        }
    }

    /// Queues a `Victory` for all other members.
    fn announce(&mut self, now: Instant) {
        self.unsent = self.members.difference(MemberSet::single(self.me));
        self.countdown.restart(now);
    }

    /// Waits for three timeouts. A leader announces itself once per timeout, so two lost
    /// announcements are tolerated.
    fn wait_for_leader(&mut self, now: Instant) {
        self.countdown.restart(now);
        self.countdown.extend();
        self.countdown.extend();
    }
}
