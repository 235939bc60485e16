//! The view of the nodes that a policy gets. A node is *open* if it may be given a request, and
//! *closed* if it is ejected or suspended. The API calls a node's index its *place*.
//!
//! The balancer stores a [`Node`] for each backend, and builds an [`Open`] for each request, from
//! which the policy picks. The balancer *ejects* a node for a while after repeated failures, and
//! the caller can *suspend* one. `T` is the policy's state for a node.

use super::health::{Health, HealthConfig, LOAD_PER_REQUEST, TIME_MAX};
use crate::Identifier;

/// A node and its state in the balancer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Node<I, T> {
    pub(super) id: I,
    pub(super) weight: u32,
    pub(super) in_flight: u32,
    /// The incarnation number, which changes if the node is removed and added again, or its
    /// requests are abandoned. A request of an earlier incarnation is no longer counted.
    pub(super) incarnation: u32,
    pub(super) health: Health,
    /// The policy's state for this node.
    pub note: T,
}

impl<I: Identifier, T> Node<I, T> {
    /// The node's identifier.
    #[inline]
    #[must_use]
    pub const fn id(&self) -> I {
        self.id
    }

    /// The node's capacity, relative to the others.
    #[inline]
    #[must_use]
    pub const fn weight(&self) -> u32 {
        self.weight
    }

    /// The number of requests that were sent to this node and have not ended.
    #[inline]
    #[must_use]
    pub const fn in_flight(&self) -> u32 {
        self.in_flight
    }

    /// The node's weight in units of 1/256, reduced during a slow start.
    #[inline]
    fn capacity(&self, now: u64, config: &HealthConfig) -> u64 {
        u64::from(self.weight) * self.health.capacity_fraction(now, config)
    }
}

/// The open nodes: those that are available for a request now. There is at least one.
///
/// Nodes are addressed by index, in the order of their identifiers and counting closed nodes too.
/// An index is valid for one pick.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Open<'a, I, T> {
    nodes: &'a mut [Node<I, T>],
    /// The round-robin position: the index after that of the last pick.
    next_index: usize,
    /// The time of this pick, in nanoseconds.
    now: u64,
    /// The time at which availability is tested. It is `now`, or `TIME_MAX` if no node is available
    /// now, so that ejected nodes count as open.
    available_at: u64,
    config: &'a HealthConfig,
}

impl<'a, I: Identifier, T> Open<'a, I, T> {
    /// Returns `None` if all nodes are suspended. If all the unsuspended nodes are ejected, they
    /// all count as open: the fault is then probably elsewhere, and the request has to go
    /// somewhere.
    #[inline]
    pub(super) fn new(
        nodes: &'a mut [Node<I, T>],
        next_index: usize,
        now: u64,
        config: &'a HealthConfig,
    ) -> Option<Self> {
        let available_at = if nodes.iter().any(|node| node.health.is_available(now)) {
            now
        } else if nodes.iter().any(|node| !node.health.is_suspended()) {
            TIME_MAX
        } else {
            return None;
        };
        Some(Self {
            nodes,
            next_index,
            now,
            available_at,
            config,
        })
    }

    /// The time of this pick, in nanoseconds since the caller's origin.
    #[inline]
    #[must_use]
    pub const fn now_nanos(&self) -> u64 {
        self.now
    }

    /// The number of nodes, including closed ones. Every index is below it.
    #[doc(alias = "slots")]
    #[inline]
    #[must_use]
    pub const fn places(&self) -> usize {
        self.nodes.len()
    }

    /// The node with this index, if it is open.
    #[inline]
    #[must_use]
    pub fn at(&self, place: usize) -> Option<&Node<I, T>> {
        self.nodes
            .get(place)
            .filter(|node| node.health.is_available(self.available_at))
    }

    /// The index of this node, if it is open.
    #[doc(alias = "slot")]
    #[inline]
    #[must_use]
    pub fn place(&self, id: I) -> Option<usize> {
        let index = index_of(self.nodes, id).ok()?;
        self.at(index).map(|_| index)
    }

    /// The open nodes with their indexes, in round-robin order, starting after the last pick.
    #[inline]
    pub fn in_turn(&self) -> impl Iterator<Item = (usize, &Node<I, T>)> {
        let (before, rest) = self
            .nodes
            .split_at_checked(self.next_index)
            .unwrap_or((self.nodes, &[]));
        let rest = (self.next_index..).zip(rest);
        rest.chain((0..).zip(before))
            .filter(|(_, node)| node.health.is_available(self.available_at))
    }

    /// The index, the [capacity](Self::capacity) and the policy state of every node, in index
    /// order. A closed node has a capacity of zero.
    #[inline]
    pub fn shares(&mut self) -> impl Iterator<Item = (usize, u64, &mut T)> {
        let now = self.now;
        let available_at = self.available_at;
        let config = self.config;
        (0..).zip(&mut *self.nodes).map(move |(index, node)| {
            let capacity = if node.health.is_available(available_at) {
                node.capacity(now, config)
            } else {
                0
            };
            (index, capacity, &mut node.note)
        })
    }

    /// The node's load in 1/256 of a request: its requests in flight plus its failure penalty.
    #[inline]
    #[must_use]
    pub fn load(&self, node: &Node<I, T>) -> u64 {
        u64::from(node.in_flight) * LOAD_PER_REQUEST
            + node.health.failure_penalty(self.now, self.config)
    }

    /// The node's capacity in 1/256 of a unit of weight. It is reduced during a slow start, but is
    /// at least 1.
    #[inline]
    #[must_use]
    pub fn capacity(&self, node: &Node<I, T>) -> u64 {
        node.capacity(self.now, self.config)
    }
}

/// The index of the node, or the index at which it would be inserted.
#[inline]
pub(super) fn index_of<I: Identifier, T>(nodes: &[Node<I, T>], id: I) -> Result<usize, usize> {
    nodes.binary_search_by(|node| node.id.cmp(&id))
}
