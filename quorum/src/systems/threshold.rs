//! Threshold quorums: any `k` of `n` members.
//!
//! Any `a` and any `b` of `n` members share at least `a + b - n`, so every intersection condition
//! is simple arithmetic. With crash faults, two quorums must share one member. With `f` Byzantine
//! members, they must share `f + 1` or more `[Malkhi98]`.
//!
//! A threshold takes two words, and a quorum check takes constant time.

use core::error::Error;
use core::fmt;

use crate::intersection::IntersectionError;
use crate::system::Tally;
use crate::{MemberSet, System};

/// A system whose quorums are any `size` of the members.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::systems::{Threshold, ThresholdError};
///
/// let two_of_five = Threshold::new(MemberSet::first(5), 2)?;
/// assert!(two_of_five.is_quorum(MemberSet::from_bits(0b10010)));
/// assert_eq!(Threshold::new(MemberSet::first(5), 6), Err(ThresholdError::AboveMembers));
/// # Ok::<(), ThresholdError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "super::serde::UncheckedThreshold")
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Threshold {
    members: MemberSet,
    size: usize,
}

/// Why a [`Threshold`] could not be built.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ThresholdError {
    /// The size is 0, so the empty set would be a quorum. Require at least one member.
    Zero,
    /// The size exceeds the number of members, or there are no members.
    AboveMembers,
}

impl fmt::Display for ThresholdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Zero => "the quorum size is 0: require at least one member",
            Self::AboveMembers => {
                "the quorum size exceeds the number of members: lower it or add members"
            }
        })
    }
}

impl Error for ThresholdError {}

impl Threshold {
    /// The system in which any `size` of `members` are a quorum.
    ///
    /// # Errors
    ///
    /// [`ThresholdError`] if `size` is 0 or exceeds the number of members.
    pub const fn new(members: MemberSet, size: usize) -> Result<Self, ThresholdError> {
        if size == 0 {
            Err(ThresholdError::Zero)
        } else if size > members.len() {
            Err(ThresholdError::AboveMembers)
        } else {
            Ok(Self { members, size })
        }
    }

    /// Skips validation. The caller must rule out, or allow for, a size of 0 or one that exceeds
    /// the number of members.
    pub(crate) const fn unchecked(members: MemberSet, size: usize) -> Self {
        Self { members, size }
    }

    /// The members given to [`Threshold::new`].
    #[inline]
    #[must_use]
    pub const fn members(&self) -> MemberSet {
        self.members
    }

    /// How many members are a quorum, from 1 to the number of [`members`](Self::members).
    #[inline]
    #[must_use]
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Whether `agreeing` contains a quorum. Anything outside [`members`](Self::members) is
    /// ignored.
    #[inline]
    #[must_use]
    pub const fn is_quorum(&self, agreeing: MemberSet) -> bool {
        agreeing.intersection(self.members).len() >= self.size
    }

    /// Checks that every quorum shares at least `shared_min` members with every quorum of `other`.
    /// This is [`always_share`](crate::intersection::always_share) as a `const fn`.
    ///
    /// # Errors
    ///
    /// As for `always_share`, but never [`IntersectionError::TooLarge`].
    pub const fn always_shares(
        &self,
        other: &Self,
        shared_min: usize,
    ) -> Result<(), IntersectionError> {
        if self.size > self.members.len() || other.size > other.members.len() {
            return Err(IntersectionError::NoQuorum);
        }

        // Build the two quorums with the least overlap. Each takes its exclusive members first.
        // Then one takes the lowest common members, and the other the highest.
        let common = self.members.intersection(other.members);
        let exclusive = lowest(self.members.difference(common), self.size);
        let first = exclusive.union(lowest(common, self.size - exclusive.len()));
        let exclusive = lowest(other.members.difference(common), other.size);
        let skipped = common.len().saturating_sub(other.size - exclusive.len());
        let second = exclusive.union(common.difference(lowest(common, skipped)));

        if first.intersection(second).len() >= shared_min {
            Ok(())
        } else {
            Err(IntersectionError::Apart { first, second })
        }
    }
}

/// The first `count` members of `set`, or all if there are fewer.
pub(super) const fn lowest(set: MemberSet, count: usize) -> MemberSet {
    let mut rest = set;
    let mut remaining = count;
    while remaining > 0 {
        rest = rest.without_lowest();
        remaining -= 1;
    }
    set.difference(rest)
}

impl System for Threshold {
    #[inline]
    fn members(&self) -> MemberSet {
        self.members
    }

    #[inline]
    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        self.is_quorum(agreeing)
    }

    #[inline]
    fn threshold(&self) -> Option<usize> {
        Some(self.size)
    }

    #[inline]
    fn quorums_among(&self, agreeing: MemberSet, varying: MemberSet) -> u64 {
        // The tally counts at most six varying members, so three bits are enough.
        let mut tally = Tally::<3>::new(agreeing, varying);
        tally.add_members(self.members, 1);
        tally.take_at_least(u32::try_from(self.size).unwrap_or(u32::MAX))
    }

    // A board keeps the default, which takes less code.
    #[cfg(target_pointer_width = "64")]
    #[inline]
    fn committed(&self, value: impl Fn(crate::Member) -> u64) -> u64 {
        let majority = crate::Majority::new(self.members);
        if self.size == majority.size() {
            majority.committed(value)
        } else {
            crate::majority::reached_by(self.members, self.size, &value)
        }
    }
}
