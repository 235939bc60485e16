//! The event tree of an interval tree clock stamp.
//!
//! A [`Stamp`](super::Stamp) is an id and an [`Events`]. Only the events travel with messages,
//! where they play the role of a vector clock. The tree has room for `LEAVES` leaves, each the
//! counter for one part of the interval.

use super::Full;
use super::tree::Tree;
use super::walk::overlay;
use crate::Causality;

/// A causal history without an id, to attach to a message or a version of some data.
///
/// The paper `[Almeida08]` calls it an anonymous stamp. Members own disjoint parts of the interval
/// from 0 to 1. This tree has a counter for each part, which only the part's owner raises.
///
/// ```
/// use clocks::{Causality, itc::{Events, Stamp}};
///
/// let mut a = Stamp::<8>::seed();
/// let mut b = a.fork()?;
/// let (one, other) = (a.send()?.clone(), b.send()?.clone());
/// assert_eq!(one.causality(&other), Causality::Concurrent);
///
/// let mut both = Events::new();
/// both.join(&one)?;
/// both.join(&other)?;
/// assert_eq!(one.causality(&both), Causality::Before);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Events<const LEAVES: usize>(pub(super) Tree<u64, LEAVES>);

impl<const LEAVES: usize> Events<LEAVES> {
    /// An empty history.
    #[must_use]
    pub fn new() -> Self {
        Self(Tree::uniform(0))
    }

    /// Compares two histories, in at most two steps per leaf.
    #[inline]
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        let mut left_ahead = false;
        let mut right_ahead = false;
        // `overlay` pairs the counters of both trees for each part of the interval.
        for (_, (left, right)) in overlay(self.0.leaves(), other.0.leaves()) {
            left_ahead |= left > right;
            right_ahead |= right > left;
            if left_ahead && right_ahead {
                break;
            }
        }
        Causality::from_news(left_ahead, right_ahead)
    }

    /// Merges the events of `other` into this history.
    ///
    /// # Errors
    ///
    /// [`Full`]: nothing changed.
    #[inline]
    pub fn join(&mut self, other: &Self) -> Result<(), Full> {
        self.0 = self.0.merge(&other.0, Ord::max)?;
        Ok(())
    }

    /// The number of leaves in use, at most `LEAVES`.
    #[inline]
    #[must_use]
    pub fn leaves(&self) -> usize {
        self.0.values().len()
    }
}

impl<const LEAVES: usize> Default for Events<LEAVES> {
    fn default() -> Self {
        Self::new()
    }
}
