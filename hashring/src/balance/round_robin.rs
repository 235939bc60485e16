//! The round-robin policy.
//!
//! It has no state of its own. The balancer keeps the position, and [`Open::in_turn`] lists the
//! available nodes from there.

use super::node::Open;
use super::policy::Policy;
use crate::{Identifier, Key};

/// Picks each node in turn, in the order of their identifiers.
///
/// It ignores weights; use [`SmoothRoundRobin`](super::SmoothRoundRobin) for those. Adding or
/// removing a node does not disturb the rotation of the others.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct RoundRobin;

impl<I: Identifier> Policy<I> for RoundRobin {
    type Note = ();

    #[inline]
    fn choose(&mut self, available: &mut Open<'_, I, ()>, _: Key) -> Option<usize> {
        available.in_turn().next().map(|(index, _)| index)
    }
}
