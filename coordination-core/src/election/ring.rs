//! The greatest bid that comes round wins.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::{Leader, bid};
use crate::countdown::Countdown;
use crate::fence::Token;

/// What a member says to the next one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RingMessage {
    /// The greatest bid so far.
    Candidate(Token),
    /// This one has come round.
    Elected(Token),
}

/// How far the write of a bid is.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Write {
    Pending,
    /// It has taken more than a timeout. The member passes on all other bids.
    Overdue,
    Stored,
}

/// A member of the ring algorithm of Chang and Roberts. `[Chang79]`
///
/// Each passes on what is greater than its own bid, and swallows what is smaller. So one bid comes back to its owner, which has won. The
/// ring has to be whole: while a member does not pass anything on, nobody is elected. A failure detector says with
/// [`set_members`](Self::set_members) which members do.
///
/// Messages: about `n log n` on average, in the worst case one for each pair. 80 bytes, constant time.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ring {
    me: Member,
    members: MemberSet,
    /// What it has bidden, and whether that is stored.
    bid: Option<Token>,
    write: Write,
    leader: Option<Token>,
    latest: Option<Token>,
    unsent: Option<RingMessage>,
    countdown: Countdown,
}

impl Ring {
    /// A member that has stored this token, if any. If nobody is elected within `patience`, it begins again: some times as long as a
    /// message takes to go round.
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
            bid: None,
            write: Write::Pending,
            leader: None,
            latest: stored,
            unsent: None,
            countdown: Countdown::new(now, patience),
        }
    }

    /// These members pass messages on, as far as anybody can tell. Each sends to the next one of them.
    ///
    /// Bids and announcements of other members are not passed on any more.
    pub fn set_members(&mut self, members: MemberSet) {
        self.members = members;
    }

    /// The leader, as far as this member knows. Others may know another one.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        self.leader.map(Leader::of)
    }

    /// The member before has said something.
    pub fn handle_message(&mut self, now: Instant, message: RingMessage) {
        match message {
            RingMessage::Candidate(token) if self.bid == Some(token) => {
                (self.bid, self.leader) = (None, Some(token));
                self.latest = self.latest.max(self.leader);
                self.announce(now, token);
            }
            // An announcement has gone round, or an earlier bid. No other member would remove it.
            RingMessage::Candidate(token) | RingMessage::Elected(token)
                if Leader::of(token).member == self.me => {}
            // A late copy.
            RingMessage::Candidate(token) if Some(token) <= self.latest => {}
            RingMessage::Candidate(token) => {
                let stands_aside = self.bid.is_some() && self.write == Write::Overdue;
                if stands_aside || Some(token) > self.bid.or_else(|| bid(self.latest, self.me)) {
                    self.unsent = Some(message);
                } else if self.bid.is_none() {
                    self.become_bidding(now);
                }
            }
            // The sender has slept.
            RingMessage::Elected(token) if Some(token) < self.latest => {}
            RingMessage::Elected(token) => {
                (self.bid, self.leader, self.latest) = (None, Some(token), Some(token));
                self.unsent = Some(message);
                // A leader announces itself once in each timeout, and may miss two.
                self.countdown.restart(now);
                self.countdown.extend();
                self.countdown.extend();
            }
        }
    }

    /// Time has passed. Too early is a no-op.
    pub fn handle_timeout(&mut self, now: Instant) {
        if !self.countdown.is_due(now) {
            return;
        }
        match self.leader {
            Some(token) if Leader::of(token).member == self.me => self.announce(now, token),
            // A new bid would need a new write, which a slow disk would not finish in time either.
            _ if self.poll_persist().is_some() => {
                self.write = Write::Overdue;
                self.countdown.restart(now);
            }
            _ => self.become_bidding(now),
        }
    }

    /// The bid that has to be stored before anybody hears of it.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Token> {
        self.bid.filter(|_| self.write != Write::Stored)
    }

    /// This bid is stored.
    pub fn handle_persisted(&mut self, stored: Token) {
        if self.poll_persist() == Some(stored) {
            self.write = Write::Stored;
            self.unsent = Some(RingMessage::Candidate(stored));
        }
    }

    /// The next message, to the next member.
    pub fn poll_transmit(&mut self) -> Option<(Member, RingMessage)> {
        let message = self.unsent.take()?;
        let (RingMessage::Candidate(token) | RingMessage::Elected(token)) = message;
        let owner = Leader::of(token).member;
        let (mut next, mut can_return) = (None, owner == self.me);
        for member in self.members {
            can_return |= member == owner;
            if next.is_none_or(|next| next <= self.me && member > self.me) {
                next = Some(member);
            }
        }
        // Only its owner takes a message off the ring, so a non-member's would circle for ever.
        can_return.then_some((next?, message))
    }

    /// When [`handle_timeout`](Self::handle_timeout) is wanted next.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        Some(self.countdown.poll_timeout())
    }

    fn become_bidding(&mut self, now: Instant) {
        self.leader = None;
        self.bid = bid(self.latest.max(self.bid), self.me);
        self.write = Write::Pending;
        self.countdown.restart(now);
    }

    fn announce(&mut self, now: Instant, token: Token) {
        self.unsent = Some(RingMessage::Elected(token));
        self.countdown.restart(now);
    }
}
