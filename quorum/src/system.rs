//! The trait of all quorum systems.
//!
//! A system only has to say whether a set is a quorum. Votes, commit indexes, intersection and
//! availability are all derived from that predicate, so they cannot disagree. The cost is that a
//! general commit index takes several quorum checks. [`Majority`] and [`Joint`], which `raft-core`
//! uses for every acknowledgement, have faster implementations, and tests check that the results
//! are the same.

mod tally;

pub(crate) use tally::Tally;
use tally::supersets;

use crate::set::next_subset;
use crate::systems::Threshold;
use crate::{Joint, Majority, Member, MemberSet, Outcome};

/// A quorum system: which sets of members suffice to decide.
///
/// An implementation must be *monotone*: every superset of a quorum is a quorum. A check should
/// take about a nanosecond, because the analyses run it for every subset of the members.
#[doc(alias("QuorumSystem", "coterie"))]
pub trait System {
    /// All members whose votes can count.
    fn members(&self) -> MemberSet;

    /// Whether `agreeing` contains a quorum. Anything outside [`members`](System::members) is
    /// ignored.
    fn is_quorum(&self, agreeing: MemberSet) -> bool;

    /// `Some(k)` if the quorums are exactly the sets of at least `k` [members](System::members).
    ///
    /// `None` is always correct. A threshold lets checks use a closed form, which works at any
    /// size.
    #[inline]
    fn threshold(&self) -> Option<usize> {
        None
    }

    /// Runs 64 quorum checks at once: `agreeing` together with each subset of six `varying`
    /// members.
    ///
    /// Bit `i` of the result is for the subset that the bits of `i` select, where bit 0 selects the
    /// first varying member. With fewer than six members the results repeat. With more, those after
    /// the sixth never agree.
    ///
    /// The results must match [`is_quorum`](System::is_quorum), which the default implementation
    /// calls.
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
        // `subset` is the bit of the result, and `set` holds the varying members that it selects.
        for subset in 0..1 << varying.len().min(6) {
            // Supersets of a known quorum need no check.
            if quorums >> subset & 1 == 0 && self.is_quorum(agreeing.union(set)) {
                quorums |= supersets(subset);
            }
            set = next_subset(set, varying);
        }
        quorums
    }

    /// The result of a vote that `granted` have granted and `refused` have rejected. A member in
    /// both sets counts as having refused.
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
    /// With `value` the log index that each member has stored, this is how far a quorum has stored
    /// the log. `value` is called several times for each member, and must not change meanwhile.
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
        // A result above 0 is the value of some member, so only those values need to be tried.
        for candidate in members.iter().map(&value) {
            let reached = || members.iter().filter(|member| value(*member) >= candidate);
            if candidate > committed && self.is_quorum(reached().collect()) {
                committed = candidate;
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
