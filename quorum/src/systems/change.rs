//! Safe reconfiguration from one quorum system to another.
//!
//! A *rule* is a quorum system. Members learn of a new rule at different times, so for a while both
//! rules are in use. If an old quorum and a new quorum can be disjoint, both can decide.
//!
//! If they always intersect, the change can be direct. That is why Raft may add or remove one voter
//! at a time [Ongaro14 §4.1]. Otherwise the group goes through [`Both`], which needs a quorum of
//! each rule and so intersects both [Ongaro14 §4.3].

use crate::intersection::{IntersectionError, always_meet};
use crate::{Member, MemberSet, System};

/// Requires a quorum of each of two systems. It generalises [`Joint`](crate::Joint).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Both<A, B> {
    /// The first system, such as the old rule.
    pub first: A,
    /// The second system, such as the new rule.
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
    /// This is safe only if no third rule can still be in use. The change that introduced the old
    /// rule must be committed, and a Raft leader must first commit an entry of its own term
    /// `[Ongaro15]`.
    Direct,
    /// Use the joint `rule` until it is committed, and only then the new rule.
    Joint {
        /// A quorum of the old rule and a quorum of the new one.
        rule: Both<A, B>,
        /// Why a direct change is unsafe: two disjoint quorums, or a check that was too large to
        /// finish.
        reason: IntersectionError,
    },
}

/// How to get from the rule `old`, which is in use, to the rule `new`.
///
/// This is for protocols that elect and commit by one rule, which must intersect itself. That is
/// checked for `new`, and assumed for `old`.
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
/// [`IntersectionError`] if `new` does not intersect itself, or [`IntersectionError::NoQuorum`] if
/// `old` has no quorum and so cannot commit the change.
pub fn change<A: System, B: System>(old: A, new: B) -> Result<Change<A, B>, IntersectionError> {
    always_meet(&new, &new)?;
    match always_meet(&old, &new) {
        Ok(()) => Ok(Change::Direct),
        Err(IntersectionError::NoQuorum) => Err(IntersectionError::NoQuorum),
        // The joint rule is always safe, so it also serves if the check did not finish.
        Err(reason) => Ok(Change::Joint {
            rule: Both {
                first: old,
                second: new,
            },
            reason,
        }),
    }
}
