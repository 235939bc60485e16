//! The power-of-two-choices policy.
//!
//! The balancer calls [`TwoChoices`] for each request, with the nodes that are available
//! ([`Open`]). The policy compares two random nodes by their [`Cost`], and so avoids a scan of all
//! of them.

use super::cost::{Cost, InFlight};
use super::least::{cheapest, cost_ratio};
use super::node::Open;
use super::policy::{Lesson, Policy};
use super::random::Random;
use crate::{Identifier, Key};

/// The number of pairs to try before falling back to a scan of all nodes.
const ATTEMPTS_MAX: u32 = 8;

/// Power of two choices: picks two nodes at random, and takes the one with the lower [cost](Cost)
/// for its weight `[Mitzenmacher01]`.
///
/// It balances almost as well as a full scan, in constant time. With 100 nodes and an average of 10
/// requests each, one random choice gives the busiest node 16 or more, and two choices give it at
/// most 13.
#[doc(alias = "P2C")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TwoChoices<C = InFlight> {
    cost: C,
    random: Random,
}

impl<C: Cost> TwoChoices<C> {
    /// Creates the policy. Use a different `seed` for each balancer, or the same one to replay a
    /// run.
    #[must_use]
    pub const fn new(cost: C, seed: u64) -> Self {
        Self {
            cost,
            random: Random::new(seed),
        }
    }
}

impl<I: Identifier, C: Cost> Policy<I> for TwoChoices<C> {
    type Note = C::Note;

    #[inline]
    fn choose(&mut self, available: &mut Open<'_, I, C::Note>, _: Key) -> Option<usize> {
        // The draw includes unavailable nodes, so a pair that has one is discarded and drawn again.
        let count = u32::try_from(available.places()).unwrap_or(u32::MAX);
        let attempts = if count < 2 { 0 } else { ATTEMPTS_MAX };
        for _ in 0..attempts {
            let (first, second) = self.random.pair(count);
            let (first, second) = (first as usize, second as usize);
            if let (Some(a), Some(b)) = (available.at(first), available.at(second)) {
                let is_second_cheaper = cost_ratio(&self.cost, available, b)
                    .is_below(cost_ratio(&self.cost, available, a));
                return Some(if is_second_cheaper { second } else { first });
            }
        }

        // Most nodes are unavailable, or there is only one.
        cheapest(&self.cost, available)
    }

    #[inline]
    fn learn(&mut self, state: &mut C::Note, feedback: Lesson) {
        self.cost.learn(state, feedback);
    }
}
