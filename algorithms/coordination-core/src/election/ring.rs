//! Ring-based leader election (Chang and Roberts): the greatest bid travels round the ring and
//! wins.
//!
//! A *bid* is the fencing token with which a member wants to lead. It is stored before it is sent,
//! so that no token is used twice. A member whose bid returns has won, and sends `Elected` round
//! the ring once per timeout as its heartbeat.

use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::{Leader, bid};
use crate::countdown::Countdown;
use crate::fence::Token;

/// A message to the next member of the ring.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RingMessage {
    /// The greatest bid so far.
    Candidate(Token),
    /// This bid has travelled round the ring, and its owner leads.
    Elected(Token),
}

/// The progress of a bid's write.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
enum Write {
    Pending,
    /// The write has taken more than a timeout. The member forwards all other bids, so that its
    /// hung disk does not block the election.
    Overdue,
    Stored,
}

/// A member of the ring algorithm of Chang and Roberts. `[Chang79]`
///
/// A member forwards bids greater than its own and drops smaller ones, so only the winner's bid
/// returns to its owner. No leader is elected while a member fails to forward. Use a failure
/// detector to keep [`set_members`](Self::set_members) up to date.
///
/// An election takes about `n log n` messages on average, and at worst one for each pair. The state
/// takes 80 bytes, and calls take constant time.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ring {
    me: Member,
    members: MemberSet,
    /// This member's bid, while it is a candidate.
    bid: Option<Token>,
    /// Whether `bid` is durable yet.
    write: Write,
    /// The token of the current leader, if one is known.
    leader: Option<Token>,
    /// The greatest token that is known to have won, or the one that was restored.
    latest: Option<Token>,
    /// The message for the next member. A later one replaces it.
    unsent: Option<RingMessage>,
    countdown: Countdown,
}

impl Ring {
    /// Starts a member from its stored token, if any. It bids again if no leader is elected within
    /// `patience`, which should be several trips round the ring.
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

    /// Sets the live members of the ring. Each sends to the next one in this set.
    ///
    /// Bids and announcements of members outside this set are no longer forwarded.
    pub fn set_members(&mut self, members: MemberSet) {
        self.members = members;
    }

    /// The leader, as far as this member knows. Others may know another one.
    #[must_use]
    pub fn leader(&self) -> Option<Leader> {
        self.leader.map(Leader::of)
    }

    /// Handles a message from the previous member.
    pub fn handle_message(&mut self, now: Instant, message: RingMessage) {
        match message {
            // This member's bid has travelled round the ring, so it has won.
            RingMessage::Candidate(token) if self.bid == Some(token) => {
                self.bid = None;
                self.leader = Some(token);
                self.latest = self.latest.max(self.leader);
                self.announce(now, token);
            }
            // This member's own announcement or earlier bid has returned. Drop it, because no other
            // member would take it off the ring.
            RingMessage::Candidate(token) | RingMessage::Elected(token)
                if Leader::of(token).member == self.me => {}
            // A late duplicate.
            RingMessage::Candidate(token) if Some(token) <= self.latest => {}
            RingMessage::Candidate(token) => {
                // Forward a bid that beats the one that this member has made or would make. Drop a
                // smaller one, and bid instead unless a bid is already made.
                let stands_aside = self.bid.is_some() && self.write == Write::Overdue;
                if stands_aside || Some(token) > self.bid.or_else(|| bid(self.latest, self.me)) {
                    self.unsent = Some(message);
                } else if self.bid.is_none() {
                    self.become_bidding(now);
                }
            }
            // An announcement from a stale leader.
            RingMessage::Elected(token) if Some(token) < self.latest => {}
            RingMessage::Elected(token) => {
                self.bid = None;
                self.leader = Some(token);
                self.latest = Some(token);
                self.unsent = Some(message);
                // Wait for three timeouts. A leader announces itself once per timeout, so two lost
                // announcements are tolerated.
                self.countdown.restart(now);
                self.countdown.extend();
                self.countdown.extend();
            }
        }
    }

    /// Fires the timers that are due. An early call does nothing.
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

    /// The bid that must be stored before it is sent.
    #[must_use]
    pub fn poll_persist(&self) -> Option<Token> {
        self.bid.filter(|_| self.write != Write::Stored)
    }

    /// Reports that this bid is durable.
    pub fn handle_persisted(&mut self, stored: Token) {
        if self.poll_persist() == Some(stored) {
            self.write = Write::Stored;
            self.unsent = Some(RingMessage::Candidate(stored));
        }
    }

    /// The next message to send, and its receiver: this member's successor in the ring.
    pub fn poll_transmit(&mut self) -> Option<(Member, RingMessage)> {
        let message = self.unsent.take()?;
        let (RingMessage::Candidate(token) | RingMessage::Elected(token)) = message;
        let owner = Leader::of(token).member;

        // The successor is the first member above this one or, if there is none, the lowest.
        let mut next = None;
        let mut can_return = owner == self.me;
        for member in self.members {
            can_return |= member == owner;
            if next.is_none_or(|next| next <= self.me && member > self.me) {
                next = Some(member);
            }
        }

        // Only its owner takes a message off the ring, so a non-member's would circle for ever.
        can_return.then_some((next?, message))
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        Some(self.countdown.poll_timeout())
    }

    /// Makes a new bid, which `poll_persist` then offers for storage.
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
