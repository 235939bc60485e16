//! How to get from one rule to another without two of them deciding apart.
//!
//! # The problem
//!
//! Members learn of a new rule at different moments, and for a while some decide by the old one and some by the new
//! one. If a quorum of the old one can miss a quorum of the new one, both decide.
//!
//! # The idea
//!
//! If they cannot miss each other, nothing is needed in between: this is why Raft may add or remove one voter at a time
//! [Ongaro14 §4.1]. Otherwise [`Both`] is put in between, which asks for a quorum of each, and therefore meets whatever
//! meets one of them [Ongaro14 §4.3].

use crate::intersection::{IntersectionError, always_meet};
use crate::{Member, MemberSet, System};

/// A quorum of each of two systems: [`Joint`](crate::Joint) for any rules.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Both<A, B> {
    /// The one, such as the old rule.
    pub first: A,
    /// The other, such as the new rule.
    pub second: B,
}

impl<A: System, B: System> System for Both<A, B> {
    #[inline]
    fn members(&self) -> MemberSet {
        self.first.members().union(self.second.members())
    }

    #[inline]
    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.first.is_quorum(agreeing) && self.second.is_quorum(agreeing)
    }

    #[inline]
    fn quorums_among(&self, agreeing: MemberSet, varying: MemberSet) -> u64 {
        self.first.quorums_among(agreeing, varying) & self.second.quorums_among(agreeing, varying)
    }

    #[inline]
    fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        self.first
            .committed(&value)
            .min(self.second.committed(&value))
    }
}

/// How to replace one rule by another, from [`change`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Change<A, B> {
    /// Replace it in one step.
    ///
    /// This is safe if only these two rules can be in use at the same time: the change that led to the old rule must be
    /// committed, and in Raft the leader must have committed an entry of its own term before `[Ongaro15]`.
    Direct,
    /// Decide by `rule` until that is committed, and by the new rule only then.
    Joint {
        /// A quorum of the old rule and a quorum of the new one.
        rule: Both<A, B>,
        /// Why one step is not safe: an old quorum and a new one that miss each other, or that nobody knows.
        reason: IntersectionError,
    },
}

/// How to get from the rule `old`, which is in use, to the rule `new`.
///
/// It is for protocols that elect and commit by one rule, any two quorums of which meet. That `new` is such a rule is
/// checked; that `old` is one is taken for granted.
///
/// ```
/// use quorum::systems::{Change, change};
/// use quorum::{Majority, MemberSet, System};
///
/// let voters = |count| Majority::new(MemberSet::first(count));
/// assert_eq!(change(voters(3), voters(4)), Ok(Change::Direct));
///
/// let Ok(Change::Joint { rule, .. }) = change(voters(3), voters(5)) else { panic!() };
/// assert!(!rule.is_quorum(MemberSet::from_bits(0b11100)));
/// ```
///
/// # Errors
///
/// What is wrong with `new` itself, which must meet itself, or [`IntersectionError::NoQuorum`] if `old` can decide
/// nothing, not even to change.
pub fn change<A: System, B: System>(old: A, new: B) -> Result<Change<A, B>, IntersectionError> {
    always_meet(&new, &new)?;
    match always_meet(&old, &new) {
        Ok(()) => Ok(Change::Direct),
        Err(IntersectionError::NoQuorum) => Err(IntersectionError::NoQuorum),
        Err(reason) => Ok(Change::Joint {
            rule: Both {
                first: old,
                second: new,
            },
            reason,
        }),
    }
}
