//! A member's position in a configuration: a dense index for arrays and bit sets.
//!
//! Votes and acknowledgements are counted on every message, and an index avoids a lookup by node
//! id. But it is only meaningful in the configuration that assigned it. Never put a [`Member`] into
//! a message; send the [`NodeId`](crate::NodeId).

use core::fmt;
use core::str::FromStr;

/// The index of a member in a configuration, from 0 to 63.
///
/// ```
/// use quorum::Member;
///
/// let third = Member::new(2).unwrap();
/// assert_eq!(third.index(), 2);
/// assert_eq!(Member::new(Member::COUNT_MAX), None);
/// assert_eq!(third.to_string().parse(), Ok(third));
/// assert!("64".parse::<Member>().is_err());
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Member(pub(crate) u8);

impl Member {
    /// How many members a configuration can have: one for each bit of a
    /// [`MemberSet`](crate::MemberSet).
    pub const COUNT_MAX: usize = 64;

    /// The member at index 0.
    pub const FIRST: Self = Self(0);

    /// The member at `index`, or `None` if `index` is not below [`Member::COUNT_MAX`].
    #[inline]
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "the index is below 64")]
    pub const fn new(index: usize) -> Option<Self> {
        if index < Self::COUNT_MAX {
            Some(Self(index as u8))
        } else {
            None
        }
    }

    /// The index given to [`Member::new`], below [`Member::COUNT_MAX`].
    #[inline]
    #[must_use]
    pub const fn index(self) -> usize {
        // The mask changes nothing; it lets the optimiser drop bounds checks on arrays of 64.
        (self.0 & 63) as usize
    }

    /// The member whose index is that of the lowest set bit. If no bit is set, it returns member 0
    /// instead of failing.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(crate) const fn lowest(bits: u64) -> Self {
        Self((bits.trailing_zeros() & 63) as u8)
    }

    /// The member whose index is that of the highest set bit. If no bit is set, it returns member 0
    /// instead of failing.
    #[inline]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "a logarithm of 64 bits is below 64"
    )]
    pub(crate) const fn highest(bits: u64) -> Self {
        Self((bits | 1).ilog2() as u8)
    }

    /// This member's bit in a `MemberSet`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(crate) const fn bit(self) -> u64 {
        1 << (self.0 & 63)
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The text is not the index of a [`Member`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct ParseMemberError;

impl fmt::Display for ParseMemberError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a member is a number from 0 to 63")
    }
}

impl core::error::Error for ParseMemberError {}

impl FromStr for Member {
    type Err = ParseMemberError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, ParseMemberError> {
        let index = text.parse().ok();
        index.and_then(Self::new).ok_or(ParseMemberError)
    }
}
