//! The happens-before relation between two events or versions.
//!
//! It is the result of comparing vector clocks, version vectors or interval tree clocks. The left
//! side is the receiver of the comparison, so `a.causality(&b)` is `Before` if `a` happened before
//! `b`.

use core::cmp::Ordering;

/// The result of comparing two events or versions under the happens-before relation.
///
/// `Concurrent` does not mean "at the same time". It means that neither can have influenced the
/// other. [`Ordering`] has no variant for that case, so clocks that implement [`PartialOrd`] return
/// `None` for it.
#[doc(alias = "happens-before")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Causality {
    /// Both have seen exactly the same events.
    Equal,
    /// The left one happened before the right one, `a → b` in `[Lamport78]`.
    Before,
    /// The right one happened before the left one.
    After,
    /// Neither happened before the other.
    Concurrent,
}

impl Causality {
    /// Builds the relation from which side is ahead. A side is ahead if it has seen an event that
    /// the other has not.
    #[doc(alias = "from_ahead")]
    #[inline]
    #[must_use]
    pub const fn from_news(left_is_ahead: bool, right_is_ahead: bool) -> Self {
        match (left_is_ahead, right_is_ahead) {
            (false, false) => Self::Equal,
            (false, true) => Self::Before,
            (true, false) => Self::After,
            (true, true) => Self::Concurrent,
        }
    }

    /// The relation with the operands swapped.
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

    /// Converts to a [`PartialOrd`] result, which is `None` for [`Causality::Concurrent`].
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
