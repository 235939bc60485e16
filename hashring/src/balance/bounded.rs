//! The policy of consistent hashing with bounded loads, for nodes that cache.
//!
//! The balancer calls [`BoundedLoad`] for each request, with the nodes that are available
//! ([`Open`]). A node's *capacity* is its weight, reduced during a slow start.

use super::node::Open;
use super::policy::Policy;
use crate::{Identifier, Key, Placement};

/// Sends each key to its owner in a [`Placement`] unless that node is overloaded.
///
/// This is consistent hashing with bounded loads `[Mirrokni18]`, applied to requests in flight.
/// Nodes that cache benefit from getting the same keys, but a hot key would overload its owner. So
/// no node takes more than its share of the requests in flight plus a given excess, rounded up. A
/// key whose owner is full goes to the next node in its order of preference
/// ([`offers`](Placement::offers)). That order is fixed, so few nodes have to cache the key.
///
/// The limits add up to more than all requests, so some node always has room. The placement may
/// lack that node, if it is updated later than the balancer. If all nodes of the placement are
/// full, any node with room takes the key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct BoundedLoad<P> {
    /// The placement. It should have the balancer's nodes, but a node that only one of them knows
    /// is harmless.
    pub placement: P,
    /// How far a node may exceed its share of the requests in flight.
    excess_percent: u16,
}

impl<P: Placement> BoundedLoad<P> {
    /// Limits each node to its share plus `excess_percent`.
    ///
    /// 25 is a common value. A lower one balances more evenly, and a higher one keeps more keys on
    /// their owner.
    #[must_use]
    pub const fn new(placement: P, excess_percent: u16) -> Self {
        Self {
            placement,
            excess_percent,
        }
    }
}

impl<P: Placement> Policy<P::Node> for BoundedLoad<P> {
    type Note = ();

    fn choose(&mut self, available: &mut Open<'_, P::Node, ()>, key: Key) -> Option<usize> {
        let limit = LoadLimit::of(available, self.excess_percent);
        // Try the key's candidates in order. `place` gives a node's index if it is available.
        let has_room = |id| {
            available
                .place(id)
                .is_some_and(|index| limit.has_room_at(available, index))
        };
        let preferred = self.placement.find_offer(key, has_room);
        let preferred = preferred.and_then(|id| available.place(id));

        // All nodes of the placement are full or unavailable, so take any node that has room.
        preferred.or_else(|| {
            let mut indexes = available.in_turn().map(|(index, _)| index);
            indexes.find(|index| limit.has_room_at(available, *index))
        })
    }
}

/// The totals that determine each node's limit. A node may have the same fraction of `requests` as
/// it has of `capacity`.
struct LoadLimit {
    /// The requests in flight plus the new one, increased by the excess, in hundredths of a
    /// request.
    requests: u128,
    /// The total capacity of the available nodes.
    capacity: u128,
}

impl LoadLimit {
    /// Sums the requests in flight and the capacities of the available nodes.
    fn of<I: Identifier>(available: &Open<'_, I, ()>, excess_percent: u16) -> Self {
        // The count starts at 1, for the new request.
        let (in_flight, capacity) =
            available
                .in_turn()
                .fold((1, 0), |(in_flight, capacity), (_, node)| {
                    (
                        in_flight + u64::from(node.in_flight()),
                        capacity + available.capacity(node),
                    )
                });
        Self {
            requests: u128::from(in_flight) * (100 + u128::from(excess_percent)),
            capacity: u128::from(capacity),
        }
    }

    /// Whether the node with this index is below its limit, which is `requests` times its fraction
    /// of the total capacity. The comparison is cross-multiplied. The limit need not be rounded up,
    /// because that would not change its comparison with an integer.
    fn has_room_at<I: Identifier>(&self, available: &Open<'_, I, ()>, index: usize) -> bool {
        available.at(index).is_some_and(|node| {
            u128::from(node.in_flight()) * 100 * self.capacity
                < self.requests * u128::from(available.capacity(node))
        })
    }
}
