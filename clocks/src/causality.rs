//! How two events, or two versions, are related.

use core::cmp::Ordering;

/// The answer of every clock that knows causes: one happened before the other, or neither did.
///
/// `Concurrent` does not mean "at the same time". It means that neither can have influenced the other.
/// It is an order only in part, so [`Ordering`] has no word for the fourth case; clocks that compare like this give
/// `None` for it where they implement [`PartialOrd`].
#[doc(alias = "happens-before")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Causality {
    /// Both know exactly the same events.
    Equal,
    /// The left one happened before the right one, `a → b` in `[Lamport78]`.
    Before,
    /// The right one happened before the left one.
    After,
    /// Neither knew of the other.
    Concurrent,
}

impl Causality {
    /// From whether the left side knows something that the right side does not, and the reverse.
    #[inline]
    #[must_use]
    pub const fn from_news(left: bool, right: bool) -> Self {
        match (left, right) {
            (false, false) => Self::Equal,
            (false, true) => Self::Before,
            (true, false) => Self::After,
            (true, true) => Self::Concurrent,
        }
    }

    /// The same relation seen from the other side.
    #[inline]
    #[must_use]
    pub const fn reverse(self) -> Self {
        match self {
            Self::Equal => Self::Equal,
            Self::Before => Self::After,
            Self::After => Self::Before,
            Self::Concurrent => Self::Concurrent,
        }
    }

    /// As [`PartialOrd`] says it: `None` for [`Causality::Concurrent`].
    #[inline]
    #[must_use]
    pub const fn ordering(self) -> Option<Ordering> {
        match self {
            Self::Equal => Some(Ordering::Equal),
            Self::Before => Some(Ordering::Less),
            Self::After => Some(Ordering::Greater),
            Self::Concurrent => None,
        }
    }
}
