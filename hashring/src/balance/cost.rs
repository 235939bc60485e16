//! Cost functions for load-aware policies.
//!
//! The policies `Least` and `TwoChoices` pick the node with the lowest [`Cost`] relative to its
//! capacity, which is its weight, reduced during a slow start. A node's *load* is its requests in
//! flight plus a penalty for recent failures. Its *note* is the cost function's state for it, and a
//! [`Lesson`] is the feedback from one request.

use super::health::LOAD_PER_REQUEST;
use super::policy::Lesson;

/// The measure by which [`Least`](super::Least) and [`TwoChoices`](super::TwoChoices) compare
/// nodes. The lowest cost per unit of weight wins.
pub trait Cost {
    /// The cost function's state for each node. A new node starts with the default.
    type Note: Default;

    /// The cost, in any unit, of one more request at a node whose `load` is given in 1/256 of a
    /// request.
    fn cost(&self, note: &Self::Note, load: u64, now_nanos: u64) -> u64;

    /// Updates a node's state, `note`, with the outcome and latency of a request that has ended.
    fn learn(&mut self, note: &mut Self::Note, lesson: Lesson) {
        let _ = (note, lesson);
    }
}

/// The number of requests in flight, including the new one.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct InFlight;

impl Cost for InFlight {
    type Note = ();

    #[inline]
    fn cost(&self, (): &(), load: u64, _: u64) -> u64 {
        load.saturating_add(LOAD_PER_REQUEST)
    }
}

/// The ratio of a cost to a capacity.
#[derive(Clone, Copy)]
pub(super) struct CostRatio {
    pub(super) cost: u64,
    pub(super) capacity: u64,
}

impl CostRatio {
    /// Greater than any other ratio.
    pub(super) const INFINITE: Self = Self {
        cost: 1,
        capacity: 0,
    };

    /// Whether this ratio is lower, by cross-multiplication.
    #[inline]
    pub(super) fn is_below(self, other: Self) -> bool {
        u128::from(self.cost) * u128::from(other.capacity)
            < u128::from(other.cost) * u128::from(self.capacity)
    }
}
