//! The learner role.

use quorum::{Member, MemberSet, System};

use super::message::{Contradiction, Message, Vote};
use super::proposer::Permit;
use crate::Ballot;

/// The learner role, which counts the votes for the highest proposal that it knows.
///
/// A proposer is the learner of its own proposal. If acceptors broadcast their votes, other nodes
/// can learn without it. That saves one message delay, but takes a quadratic number of messages.
///
/// The first vote in a higher ballot discards the count for the lower one. That costs only time: if
/// a value was chosen in the lower ballot, the higher one proposes the same value.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Learner<V> {
    vote: Vote<V>,
    accepted: MemberSet,
}

impl<V: Eq> Learner<V> {
    /// A learner for this proposal, with no votes counted yet.
    #[inline]
    #[must_use]
    pub const fn new(vote: Vote<V>) -> Self {
        Self {
            vote,
            accepted: MemberSet::EMPTY,
        }
    }

    /// The proposal.
    #[inline]
    #[must_use]
    pub const fn vote(&self) -> &Vote<V> {
        &self.vote
    }

    /// The members that have accepted the proposal.
    #[inline]
    #[must_use]
    pub const fn accepted(&self) -> MemberSet {
        self.accepted
    }

    /// The accept request for `to`, which also asks it to promise `next`. A witness, which stores
    /// no values, is sent `AcceptUnseen`: the request without the value.
    pub(crate) fn request(&self, to: Member, witnesses: MemberSet, next: Ballot) -> Message<V>
    where
        V: Clone,
    {
        match witnesses.contains(to) {
            true => Message::AcceptUnseen {
                ballot: self.vote.ballot,
                next,
            },
            false => Message::Accept(self.vote.clone()),
        }
    }

    /// Counts a vote of `from`, if `ballot` is that of this proposal. Duplicates count once.
    #[inline]
    pub fn handle_accepted(&mut self, from: Member, ballot: Ballot) {
        if ballot == self.vote.ballot {
            self.accepted.insert(from);
        }
    }

    /// Counts a vote that includes its value. A higher ballot replaces the current proposal.
    ///
    /// # Errors
    ///
    /// [`Contradiction`] if the vote has the proposal's ballot but a different value.
    pub fn handle_vote(&mut self, from: Member, vote: Vote<V>) -> Result<(), Contradiction> {
        let ballot = vote.ballot;
        if ballot > self.vote.ballot {
            *self = Self::new(vote);
        } else if ballot == self.vote.ballot && vote.value != self.vote.value {
            return Err(Contradiction { ballot });
        }
        self.handle_accepted(from, ballot);
        Ok(())
    }

    /// A permit for the next ballot of `me` that skips phase 1, for protocols in which accepting a
    /// ballot also promises its owner's next one.
    ///
    /// Each acceptor of this proposal has then promised that ballot and accepted nothing higher.
    /// Returns `None` until they form a phase 1 quorum and include `me`, which must have stored the
    /// ballot so that it never reuses it.
    pub(crate) fn next_permit(&self, me: Member, rule: &impl System) -> Option<Permit<V>>
    where
        V: Clone,
    {
        let has_promises = self.accepted.contains(me) && rule.is_quorum(self.accepted);
        let ballot = self.vote.ballot.next(me).filter(|_| has_promises)?;
        let found = Some(self.vote.value.clone());
        Some(Permit { ballot, found })
    }

    /// The chosen value, once a phase 2 quorum has accepted the proposal.
    #[inline]
    #[must_use]
    pub fn chosen(&self, rule: &impl System) -> Option<&V> {
        rule.is_quorum(self.accepted).then_some(&self.vote.value)
    }
}
