//! The power-of-two-choices policy.

use super::cost::{Cost, InFlight};
use super::least::{cost_ratio, least};
use super::node::Open;
use super::policy::{Lesson, Policy};
use super::random::Random;
use crate::{Identifier, Key};

/// The number of pairs to try before falling back to a scan of all nodes.
const DRAWS: u32 = 8;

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
    fn choose(&mut self, open: &mut Open<'_, I, C::Note>, _: Key) -> Option<usize> {
        let count = u32::try_from(open.places()).unwrap_or(u32::MAX);
        let draws = if count < 2 { 0 } else { DRAWS };
        for _ in 0..draws {
            let (one, other) = self.random.pair(count);
            let (one, other) = (one as usize, other as usize);
            if let (Some(a), Some(b)) = (open.at(one), open.at(other)) {
                let is_other =
                    cost_ratio(&self.cost, open, b).is_below(cost_ratio(&self.cost, open, a));
                return Some(if is_other { other } else { one });
            }
        }
        // Most nodes are unavailable, or there is only one.
        least(&self.cost, open)
    }

    #[inline]
    fn learn(&mut self, note: &mut C::Note, lesson: Lesson) {
        self.cost.learn(note, lesson);
    }
}
