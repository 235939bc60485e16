//! The least-cost policy, which includes "least connections".
//!
//! The balancer calls [`Least`] for each request, with the nodes that are available ([`Open`]). The
//! policy divides each node's [`Cost`] by its capacity, which is its weight, reduced during a slow
//! start. A node's `note` is the cost function's state for it.

use super::cost::{Cost, CostRatio, InFlight};
use super::node::{Node, Open};
use super::policy::{Lesson, Policy};
use crate::{Identifier, Key};

/// The node with the least [cost](Cost) for its weight. With [`InFlight`], the default, this is
/// "least connections".
///
/// Ties are broken in round-robin order, so idle nodes are used evenly. A pick scans all nodes, so
/// with hundreds of them [`TwoChoices`](super::TwoChoices) is cheaper.
#[doc(alias = "LeastConnections")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Least<C = InFlight> {
    cost: C,
}

impl<C: Cost> Least<C> {
    /// Creates the policy with this cost function.
    #[must_use]
    pub const fn new(cost: C) -> Self {
        Self { cost }
    }
}

impl<I: Identifier, C: Cost> Policy<I> for Least<C> {
    type Note = C::Note;

    #[inline]
    fn choose(&mut self, available: &mut Open<'_, I, C::Note>, _: Key) -> Option<usize> {
        cheapest(&self.cost, available)
    }

    #[inline]
    fn learn(&mut self, state: &mut C::Note, feedback: Lesson) {
        self.cost.learn(state, feedback);
    }
}

/// The index of the cheapest available node, with ties broken in round-robin order.
#[inline]
pub(super) fn cheapest<I: Identifier, C: Cost>(
    cost: &C,
    available: &Open<'_, I, C::Note>,
) -> Option<usize> {
    // The accumulator is the index of the best node so far, and its ratio.
    let none_yet = (None, CostRatio::INFINITE);
    let (best, _) = available.in_turn().fold(none_yet, |best, (index, node)| {
        let cost_ratio = cost_ratio(cost, available, node);
        if cost_ratio.is_below(best.1) {
            (Some(index), cost_ratio)
        } else {
            best
        }
    });
    best
}

/// The cost of one more request at `node`, relative to its capacity.
#[inline]
pub(super) fn cost_ratio<I: Identifier, C: Cost>(
    cost: &C,
    available: &Open<'_, I, C::Note>,
    node: &Node<I, C::Note>,
) -> CostRatio {
    CostRatio {
        cost: cost.cost(&node.note, available.load(node), available.now_nanos()),
        capacity: available.capacity(node),
    }
}
