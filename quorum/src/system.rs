//! What all quorum systems have in common.
//!
//! A rule says whether a set is a quorum, and nothing else. Votes, committed values, intersections
//! and availability follow from asking that about other sets, so no rule can count votes in one way
//! and logs in another. Price: the committed value of a general rule takes a few questions.
//! [`Majority`] and [`Joint`], which `raft-core` asks with each acknowledgement, keep their own
//! ways to it, and tests hold them to the same answers.

mod tally;

pub(crate) use tally::Tally;
use tally::supersets;

use crate::set::next_subset;
use crate::systems::Threshold;
use crate::{Joint, Majority, Member, MemberSet, Outcome};

/// A quorum system: which sets of members suffice to decide.
///
/// An implementation must be *monotone*: who adds members to a quorum still has one. It should answer in a nanosecond or
/// so, because the analyses ask it for every set there is.
#[doc(alias("QuorumSystem", "coterie"))]
pub trait System {
    /// Everybody whose answer can count.
    fn members(&self) -> MemberSet;

    /// Whether `agreeing` contains a quorum. Whoever is not a [member](System::members) does not count.
    fn is_quorum(&self, agreeing: MemberSet) -> bool;

    /// The `k` for which a quorum is any `k` [members](System::members) or more, if the rule is as simple as that.
    ///
    /// `None` is always right. Questions about systems that only count have answers in closed form, for any size.
    #[inline]
    fn threshold(&self) -> Option<usize> {
        None
    }

    /// Answers 64 questions at once, for those who try all sets: whether `agreeing` contains a quorum, for each way that
    /// six `varying` members can answer.
    ///
    /// Bit `i` is for the way in which those of them agree whose bits are set in `i`: bit 0 of it for the first one, bit 1
    /// for the second. With fewer members the answers repeat; with more, those after the sixth do not agree.
    ///
    /// The answers must be those of [`is_quorum`](System::is_quorum), which is asked unless an implementation knows a
    /// faster way.
    ///
    /// ```
    /// use quorum::{Majority, MemberSet, System};
    ///
    /// // The first of three agrees. That is a quorum unless both others refuse.
    /// let three = Majority::new(MemberSet::first(3));
    /// let quorums = three.quorums_among(MemberSet::from_bits(0b001), MemberSet::from_bits(0b110));
    /// assert_eq!(quorums & 0b1111, 0b1110);
    /// ```
    fn quorums_among(&self, agreeing: MemberSet, varying: MemberSet) -> u64 {
        let agreeing = agreeing.difference(varying);
        let mut set = MemberSet::EMPTY;
        let mut quorums = 0;
        for place in 0..1 << varying.len().min(6) {
            // Whatever has all members of a quorum need not be asked about.
            if quorums >> place & 1 == 0 && self.is_quorum(agreeing.union(set)) {
                quorums |= supersets(place);
            }
            set = next_subset(set, varying);
        }
        quorums
    }

    /// What a vote has come to when `granted` said yes and `refused` said no. Who said both has refused.
    #[inline]
    fn outcome(&self, granted: MemberSet, refused: MemberSet) -> Outcome {
        if self.is_quorum(granted.difference(refused)) {
            Outcome::Won
        } else if self.is_quorum(self.members().difference(refused)) {
            Outcome::Pending
        } else {
            Outcome::Lost
        }
    }

    /// The largest `v` such that a quorum has a `value` of at least `v`; 0 if there is none.
    ///
    /// With `value` the log index that each member has stored, this is how far a quorum has stored the log. `value` is
    /// called several times for each member, and must not change meanwhile.
    ///
    /// ```
    /// use quorum::systems::Threshold;
    /// use quorum::{MemberSet, System};
    ///
    /// let stored = [12, 10, 11, 3, 0];
    /// let two = Threshold::new(MemberSet::first(5), 2).unwrap();
    /// assert_eq!(two.committed(|member| stored[member.index()]), 11);
    /// ```
    fn committed(&self, value: impl Fn(Member) -> u64) -> u64
    where
        Self: Sized,
    {
        let members = self.members();
        let mut committed = 0;
        for least in members.iter().map(&value) {
            let reached = || members.iter().filter(|member| value(*member) >= least);
            if least > committed && self.is_quorum(reached().collect()) {
                committed = least;
            }
        }
        committed
    }
}

impl System for Majority {
    #[inline]
    fn members(&self) -> MemberSet {
        self.members()
    }

    #[inline]
    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.is_quorum(agreeing)
    }

    #[inline]
    fn threshold(&self) -> Option<usize> {
        Some(self.size())
    }

    #[inline]
    fn quorums_among(&self, agreeing: MemberSet, varying: MemberSet) -> u64 {
        Threshold::unchecked(self.members(), self.size()).quorums_among(agreeing, varying)
    }

    #[inline]
    fn outcome(&self, granted: MemberSet, refused: MemberSet) -> Outcome {
        self.outcome(granted, refused)
    }

    #[inline]
    fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        self.committed(value)
    }
}

impl System for Joint {
    #[inline]
    fn members(&self) -> MemberSet {
        self.members()
    }

    #[inline]
    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.is_quorum(agreeing)
    }

    #[inline]
    fn threshold(&self) -> Option<usize> {
        match self.outgoing() {
            Some(_) => None,
            None => self.incoming().threshold(),
        }
    }

    #[inline]
    fn quorums_among(&self, agreeing: MemberSet, varying: MemberSet) -> u64 {
        let incoming = self.incoming().quorums_among(agreeing, varying);
        match self.outgoing() {
            Some(outgoing) => incoming & outgoing.quorums_among(agreeing, varying),
            None => incoming,
        }
    }

    #[inline]
    fn outcome(&self, granted: MemberSet, refused: MemberSet) -> Outcome {
        self.outcome(granted, refused)
    }

    #[inline]
    fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        self.committed(value)
    }
}
