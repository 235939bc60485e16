//! The nodes, as a policy sees them.

use super::health::{Health, LATEST, REQUEST, Rules};
use crate::Identifier;

/// A node and what is known of it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Node<I, T> {
    pub(super) id: I,
    pub(super) weight: u32,
    pub(super) in_flight: u32,
    /// Which of the nodes that ever came this is: one that left and came back is another.
    pub(super) stay: u32,
    pub(super) health: Health,
    /// What the policy remembers of it.
    pub note: T,
}

impl<I: Identifier, T> Node<I, T> {
    /// Who it is.
    #[inline]
    #[must_use]
    pub const fn id(&self) -> I {
        self.id
    }

    /// How much it can take, relative to the others.
    #[inline]
    #[must_use]
    pub const fn weight(&self) -> u32 {
        self.weight
    }

    /// How many requests were sent to it and have not ended.
    #[inline]
    #[must_use]
    pub const fn in_flight(&self) -> u32 {
        self.in_flight
    }

    #[inline]
    fn capacity(&self, now: u64, rules: &Rules) -> u64 {
        u64::from(self.weight) * self.health.trust(now, rules)
    }
}

/// The nodes that may get a request now. There is at least one.
///
/// A node is called by its place here, which counts from 0 in the order of identifiers and includes the closed ones. Places
/// hold for one pick.
#[derive(Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Open<'a, I, T> {
    nodes: &'a mut [Node<I, T>],
    /// The place after the one that was picked last.
    turn: usize,
    now: u64,
    /// A node is open if it is closed until this moment at most.
    horizon: u64,
    rules: &'a Rules,
}

impl<'a, I: Identifier, T> Open<'a, I, T> {
    /// `None` if every node is suspended. If all others are ejected, all others are open: it is more likely then that the
    /// fault is not theirs, and somebody has to be asked.
    #[inline]
    pub(super) fn new(
        nodes: &'a mut [Node<I, T>],
        turn: usize,
        now: u64,
        rules: &'a Rules,
    ) -> Option<Self> {
        let horizon = if nodes.iter().any(|node| node.health.is_open(now)) {
            now
        } else if nodes.iter().any(|node| !node.health.is_suspended()) {
            LATEST
        } else {
            return None;
        };
        Some(Self {
            nodes,
            turn,
            now,
            horizon,
            rules,
        })
    }

    /// The time of this pick, in nanoseconds since the moment that the caller has chosen.
    #[inline]
    #[must_use]
    pub const fn now_nanos(&self) -> u64 {
        self.now
    }

    /// The number of slots, including those of closed nodes.
    #[doc(alias = "slots")]
    #[inline]
    #[must_use]
    pub const fn places(&self) -> usize {
        self.nodes.len()
    }

    /// The node at this place, if it is open.
    #[inline]
    #[must_use]
    pub fn at(&self, place: usize) -> Option<&Node<I, T>> {
        self.nodes
            .get(place)
            .filter(|node| node.health.is_open(self.horizon))
    }

    /// The slot of this node, if it is open.
    #[doc(alias = "slot")]
    #[inline]
    #[must_use]
    pub fn place(&self, id: I) -> Option<usize> {
        let place = place(self.nodes, id).ok()?;
        self.at(place).map(|_| place)
    }

    /// All open nodes with their places, from the one whose turn it is: the next after the one that was picked last.
    #[inline]
    pub fn in_turn(&self) -> impl Iterator<Item = (usize, &Node<I, T>)> {
        let (before, from) = self
            .nodes
            .split_at_checked(self.turn)
            .unwrap_or((self.nodes, &[]));
        let from = (self.turn..).zip(from);
        from.chain((0..).zip(before))
            .filter(|(_, node)| node.health.is_open(self.horizon))
    }

    /// The place, the [capacity](Self::capacity) and the note of all nodes, in the order of places. Closed nodes have no
    /// capacity.
    #[inline]
    pub fn shares(&mut self) -> impl Iterator<Item = (usize, u64, &mut T)> {
        let (now, horizon, rules) = (self.now, self.horizon, self.rules);
        (0..).zip(&mut *self.nodes).map(move |(place, node)| {
            let capacity = match node.health.is_open(horizon) {
                true => node.capacity(now, rules),
                false => 0,
            };
            (place, capacity, &mut node.note)
        })
    }

    /// What the node has to do, in 256ths of a request: those in flight, and what is left of its failures.
    #[inline]
    #[must_use]
    pub fn load(&self, node: &Node<I, T>) -> u64 {
        u64::from(node.in_flight) * REQUEST + node.health.failures_left(self.now, self.rules)
    }

    /// What the node can take, in 256ths of a share: its weight, or less during a slow start. At least 1.
    #[inline]
    #[must_use]
    pub fn capacity(&self, node: &Node<I, T>) -> u64 {
        node.capacity(self.now, self.rules)
    }
}

/// Where the node is in the order of identifiers, or where it would be.
#[inline]
pub(super) fn place<I: Identifier, T>(nodes: &[Node<I, T>], id: I) -> Result<usize, usize> {
    nodes.binary_search_by(|node| node.id.cmp(&id))
}
