//! Joint consensus: two configurations at once, during a membership change.
//!
//! Members learn of a new configuration at different times. If each used the one that it knows, an
//! old majority and a new majority could be disjoint, and both could decide.
//!
//! A majority of *all* members does not fix that. In a change from three members to three others,
//! four of the six can agree while two old members that have not heard of the change decide alone.
//! So until the change is committed, a decision needs a majority of the old **and** a majority of
//! the new members [Ongaro14 §4.3]. That intersects every quorum of either configuration.
//!
//! Operations cost twice as much as those of [`Majority`]. Both halves together have at most 64
//! members.

use crate::{Majority, Member, MemberSet, Outcome};

/// A joint-consensus configuration: one majority, or two during a membership change.
///
/// ```
/// use quorum::{Joint, MemberSet};
///
/// // From {0, 1, 2} to {2, 3, 4}.
/// let change = Joint::new(MemberSet::from_bits(0b11100), Some(MemberSet::from_bits(0b00111)));
/// assert!(change.is_joint());
/// assert_eq!(change.members(), MemberSet::first(5));
///
/// // Three of the five members, but only one of the three old ones.
/// assert!(!change.is_quorum(MemberSet::from_bits(0b11100)));
/// // Two of each.
/// assert!(change.is_quorum(MemberSet::from_bits(0b01101)));
/// ```
#[doc(alias("JointConfig", "joint consensus"))]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Joint {
    /// The new configuration, or the only one.
    incoming: Majority,
    /// The old configuration, during a membership change.
    outgoing: Option<Majority>,
}

impl Joint {
    /// A configuration that is not in transition.
    #[inline]
    #[must_use]
    pub const fn simple(members: MemberSet) -> Self {
        Self {
            incoming: Majority::new(members),
            outgoing: None,
        }
    }

    /// The transition to `incoming` from `outgoing`, or no transition if `outgoing` is `None`.
    ///
    /// With `Some` of an empty set there is no quorum at all, as for any empty [`Majority`].
    #[inline]
    #[must_use]
    pub const fn new(incoming: MemberSet, outgoing: Option<MemberSet>) -> Self {
        let outgoing = match outgoing {
            Some(members) => Some(Majority::new(members)),
            None => None,
        };
        Self {
            incoming: Majority::new(incoming),
            outgoing,
        }
    }

    /// The configuration that remains when the transition is over.
    #[inline]
    #[must_use]
    pub const fn incoming(&self) -> Majority {
        self.incoming
    }

    /// The configuration that is being replaced, while there is one.
    #[inline]
    #[must_use]
    pub const fn outgoing(&self) -> Option<Majority> {
        self.outgoing
    }

    /// Whether a membership change is in progress, so that two majorities are needed.
    #[inline]
    #[must_use]
    pub const fn is_joint(&self) -> bool {
        self.outgoing.is_some()
    }

    /// The members of either configuration. Use this to address messages, not to count votes.
    #[inline]
    #[must_use]
    pub const fn members(&self) -> MemberSet {
        match self.outgoing {
            Some(outgoing) => self.incoming.members().union(outgoing.members()),
            None => self.incoming.members(),
        }
    }

    /// Whether `agreeing` contains a quorum of each configuration.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    #[must_use]
    pub const fn is_quorum(&self, agreeing: MemberSet) -> bool {
        match self.outgoing {
            Some(outgoing) => self.incoming.is_quorum(agreeing) && outgoing.is_quorum(agreeing),
            None => self.incoming.is_quorum(agreeing),
        }
    }

    /// The result of a vote: won if won in both configurations, and lost if lost in either.
    ///
    /// Contradictory responses and non-members are treated as in [`Majority::outcome`].
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    #[must_use]
    pub const fn outcome(&self, granted: MemberSet, refused: MemberSet) -> Outcome {
        let incoming = self.incoming.outcome(granted, refused);
        match self.outgoing {
            Some(outgoing) => incoming.and(outgoing.outcome(granted, refused)),
            None => incoming,
        }
    }

    /// The largest `v` such that a quorum of each configuration has a `value` of at least `v`.
    ///
    /// `value` is called once for each member of each configuration, so twice for a member of both.
    #[inline]
    #[must_use]
    pub fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        let incoming = self.incoming.committed_by(&value);
        match self.outgoing {
            Some(outgoing) => incoming.min(outgoing.committed_by(&value)),
            None => incoming,
        }
    }
}
