//! Smooth weighted round robin.
//!
//! The balancer calls [`SmoothRoundRobin`] for each request, with the nodes that are available
//! ([`Open`]). [`Open::shares`] yields each node's index, its capacity (zero if it is unavailable)
//! and its credit, which is this policy's state for the node.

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
/// that each is still worth the same number of picks. Otherwise credit earned with weights of 1,000
/// would become a burst of 1,000 picks with weights of 1.
///
/// A pick makes three passes over the nodes.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct SmoothRoundRobin {
    /// The total capacity of the available nodes at the last pick. A node's capacity is its weight
    /// in units of 1/256, reduced during a slow start. An `i64` is enough for eight million nodes
    /// of the maximum weight.
    total: i64,
}

impl<I: Identifier> Policy<I> for SmoothRoundRobin {
    /// The node's credit, in 1/256 of a unit of weight.
    type Note = i64;

    fn choose(&mut self, available: &mut Open<'_, I, i64>, _: Key) -> Option<usize> {
        let mut total = 0;
        let mut credit_sum = 0;
        for (_, capacity, credit) in available.shares() {
            total += capacity.cast_signed();
            credit_sum += *credit;
        }
        // The total changes with the weights, with availability and during a slow start. The sum is
        // nonzero if a node was removed together with its credit.
        if total != self.total || credit_sum != 0 {
            self.rescale(available, total);
        }

        // Every available node gains its capacity as credit, and the one with the most credit wins.
        let mut best: Option<(usize, &mut i64)> = None;
        for (index, capacity, credit) in available.shares().filter(|(_, capacity, _)| *capacity > 0)
        {
            *credit += capacity.cast_signed();
            if best.as_ref().is_none_or(|(_, best)| *credit > **best) {
                best = Some((index, credit));
            }
        }

        let (index, credit) = best?;
        *credit -= total;
        Some(index)
    }
}

impl SmoothRoundRobin {
    /// Rescales the credits to a new total weight, and spreads the credit of removed nodes over the
    /// rest, so that the sum is 0 again.
    #[cold]
    fn rescale<I: Identifier>(&mut self, available: &mut Open<'_, I, i64>, total: i64) {
        let old_total = i128::from(self.total.max(1));
        let new_total = i128::from(total);
        // The amount that must be added to the credits to make them sum to 0.
        let mut deficit = 0;
        for (_, _, credit) in available.shares() {
            *credit = i64::try_from(i128::from(*credit) * new_total / old_total).unwrap_or(0);
            deficit -= *credit;
        }

        // Share the deficit equally. The first nodes each take one unit of the remainder.
        let count = i64::try_from(available.places()).unwrap_or(i64::MAX).max(1);
        let per_node = deficit / count;
        let mut remainder = deficit % count;
        for (_, _, credit) in available.shares() {
            *credit += per_node + remainder.signum();
            remainder -= remainder.signum();
        }
        self.total = total;
    }
}
