//! Consistent hashing with bounded loads.

use super::node::Open;
use super::policy::Policy;
use crate::{Identifier, Key, Placement};

/// Sends each key to its owner in a [`Placement`] unless that node is overloaded.
///
/// This is consistent hashing with bounded loads `[Mirrokni18]`, applied to requests in flight.
/// Nodes that cache benefit from getting the same keys, but a hot key would overload its owner. So
/// no node takes more than its share of the requests in flight plus a given excess, rounded up. A
/// key whose owner is full goes to the next of its [`offers`](Placement::offers). That order is
/// fixed, so few nodes have to cache the key.
///
/// The limits add up to more than all requests, so some node always has room. If the placement does
/// not know that node yet, because it was updated later than the balancer, any node with room takes
/// the key.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct BoundedLoad<P> {
    /// The placement. It should have the balancer's nodes, but a node that only one of them knows
    /// is harmless.
    pub placement: P,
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

    fn choose(&mut self, open: &mut Open<'_, P::Node, ()>, key: Key) -> Option<usize> {
        let limit = LoadLimit::of(open, self.excess_percent);
        let offered = self
            .placement
            .offers(key)
            .filter_map(|id| open.place(id))
            .find(|place| limit.has_room_at(open, *place));
        offered.or_else(|| {
            let mut places = open.in_turn().map(|(place, _)| place);
            places.find(|place| limit.has_room_at(open, *place))
        })
    }
}

/// The total load, including the new request, and the total capacity.
struct LoadLimit {
    /// In hundredths of a request, including the excess.
    requests: u128,
    capacity: u128,
}

impl LoadLimit {
    fn of<I: Identifier>(open: &Open<'_, I, ()>, excess_percent: u16) -> Self {
        let (in_flight, capacity) =
            open.in_turn()
                .fold((1, 0), |(in_flight, capacity), (_, node)| {
                    (
                        in_flight + u64::from(node.in_flight()),
                        capacity + open.capacity(node),
                    )
                });
        Self {
            requests: u128::from(in_flight) * (100 + u128::from(excess_percent)),
            capacity: u128::from(capacity),
        }
    }

    /// Whether the node is below its limit. An integer is below the exact limit if and only if it
    /// is below the limit rounded up.
    fn has_room_at<I: Identifier>(&self, open: &Open<'_, I, ()>, place: usize) -> bool {
        open.at(place).is_some_and(|node| {
            u128::from(node.in_flight()) * 100 * self.capacity
                < self.requests * u128::from(open.capacity(node))
        })
    }
}
