//! Smooth weighted round robin.

use super::node::Open;
use super::policy::Policy;
use crate::{Identifier, Key};

/// nginx's smooth weighted round robin: picks nodes in proportion to their weights, without bursts.
///
/// With the weights 5, 1 and 1, the order is a a b a c a a, not a a a a a b c.
///
/// At each pick, every node gains its weight as credit. The node with the most credit gets the
/// request and loses the total weight, so the credits always sum to 0. In any run of as many picks
/// as the total weight, each node is picked exactly as often as its weight.
///
/// Weights and nodes may change at any time. Credits are then rescaled to the new total weight, so
/// that they keep their value in *requests*. Otherwise credit earned with weights of 1,000 would
/// become a burst of 1,000 picks with weights of 1.
///
/// A pick makes three passes over the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct SmoothRoundRobin {
    /// The total capacity of the available nodes at the last pick. It can hold eight million nodes
    /// of the maximum weight.
    total: i64,
}

impl<I: Identifier> Policy<I> for SmoothRoundRobin {
    /// The node's credit, in 1/256 of a unit of weight.
    type Note = i64;

    fn choose(&mut self, open: &mut Open<'_, I, i64>, _: Key) -> Option<usize> {
        let (mut total, mut sum) = (0, 0);
        for (_, capacity, credit) in open.shares() {
            total += capacity.cast_signed();
            sum += *credit;
        }
        if total != self.total || sum != 0 {
            self.rescale(open, total);
        }
        let mut most: Option<(usize, &mut i64)> = None;
        for (index, capacity, credit) in open.shares().filter(|(_, capacity, _)| *capacity > 0) {
            *credit += capacity.cast_signed();
            if most.as_ref().is_none_or(|(_, most)| *credit > **most) {
                most = Some((index, credit));
            }
        }
        let (index, credit) = most?;
        *credit -= total;
        Some(index)
    }
}

impl SmoothRoundRobin {
    /// Rescales the credits to a new total weight, and spreads the credit of removed nodes over the
    /// rest, so that the sum is 0 again.
    #[cold]
    fn rescale<I: Identifier>(&mut self, open: &mut Open<'_, I, i64>, total: i64) {
        let (old, new) = (i128::from(self.total.max(1)), i128::from(total));
        let mut missing = 0;
        for (_, _, credit) in open.shares() {
            *credit = i64::try_from(i128::from(*credit) * new / old).unwrap_or(0);
            missing -= *credit;
        }
        let count = i64::try_from(open.places()).unwrap_or(i64::MAX).max(1);
        let (each, mut rest) = (missing / count, missing % count);
        for (_, _, credit) in open.shares() {
            *credit += each + rest.signum();
            rest -= rest.signum();
        }
        self.total = total;
    }
}
