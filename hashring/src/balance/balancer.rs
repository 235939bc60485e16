//! The balancer: the node table, the requests in flight and the policy.
//!
//! For each request, the [`Balancer`] shows the available nodes ([`Open`]) to its [`Policy`], which
//! picks one. When the request ends, the balancer updates that node's [`Health`], and passes the
//! outcome and latency to the policy as a [`Lesson`]. [`Caution`] holds the health settings, and a
//! node's `note` is the policy's state for it.

use core::time::Duration;

use clocks::{Instant, Latest, Reading};
use heapless::Vec;

use super::decay::nanos;
use super::health::{Caution, Health, HealthConfig, TIME_MAX};
use super::node::{Node, Open, index_of};
use super::policy::{Lesson, Outcome, Policy};
use crate::{Identifier, Key, Refused, Weighted, list};

/// A request in flight. Pass it to [`Balancer::end`] when it completes.
///
/// It cannot be copied, so no request ends twice. A dropped request counts as in flight until its
/// node is removed or [`Balancer::abandon_requests`] is called.
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "the node counts as busy until the request has ended"]
pub struct Request<I> {
    node: I,
    /// The node's incarnation number when the request began.
    incarnation: u32,
    /// When the request began, in nanoseconds.
    started_at: u64,
}

impl<I: Identifier> Request<I> {
    /// The node to send the request to.
    #[inline]
    #[must_use]
    pub const fn node(&self) -> I {
        self.node
    }
}

/// Chooses a node for each request, among up to `NODES_MAX`.
///
/// - Manage nodes at any time with [`insert`](Self::insert), [`remove`](Self::remove),
///   [`set_weight`](Self::set_weight), [`suspend`](Self::suspend) and [`resume`](Self::resume).
/// - For each request, call [`pick`](Self::pick) and then [`end`](Self::end).
///
/// The balancer is deterministic. `now` is the time since any fixed origin, and a time that goes
/// back is treated as the latest one seen. The exception is two increasing times in a row that are
/// both more than about 10 s back. They mean that the clock was corrected, as after a reading far
/// in the future. The balancer then continues from the second one: ejections and slow starts end,
/// and the policy's per-node state is reset.
///
/// ```
/// use core::time::Duration;
/// use hashring::{Key, Weighted};
/// use hashring::balance::{Balancer, Caution, InFlight, Least, Outcome};
///
/// let mut now = Duration::ZERO;
/// let mut balancer = Balancer::<u8, Least, 4>::new(Least::new(InFlight), Caution::default());
/// balancer.insert(Weighted::new(1, 2), now)?;
/// balancer.insert(Weighted::new(2, 1), now)?;
///
/// let request = balancer.pick(now, Key::of(b"any")).expect("a node is there");
/// assert_eq!(request.node(), 1);
///
/// now += Duration::from_millis(3);
/// balancer.end(request, now, Outcome::Answered);
/// # Ok::<(), hashring::Refused<u8>>(())
/// ```
#[doc(alias = "LoadBalancer")]
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Balancer<I: Identifier, P: Policy<I>, const NODES_MAX: usize> {
    /// Sorted by identifier.
    nodes: Vec<Node<I, P::Note>, NODES_MAX>,
    policy: P,
    health_config: HealthConfig,
    /// The round-robin position: the index after that of the last pick.
    next_index: usize,
    /// The next incarnation number. A request counts only against the incarnation of the node at
    /// which it began.
    next_incarnation: u32,
    /// The latest time, in nanoseconds.
    now: u64,
    /// Detects corrections of the clock. It gets the time in units of 1,024 ns, which approximate
    /// microseconds without a division.
    clock: Latest,
}

impl<I: Identifier, P: Policy<I>, const NODES_MAX: usize> Balancer<I, P, NODES_MAX> {
    /// A balancer without nodes.
    #[must_use]
    pub const fn new(policy: P, caution: Caution) -> Self {
        Self {
            nodes: Vec::new(),
            policy,
            health_config: HealthConfig::new(caution),
            next_index: 0,
            next_incarnation: 0,
            now: 0,
            clock: Latest::new(Instant::ZERO),
        }
    }

    /// Adds a node, with a slow start if [`Caution::slow_start_time`] is set.
    ///
    /// # Errors
    ///
    /// [`Refused::ZeroWeight`], [`Refused::Duplicate`] or [`Refused::NoRoom`]; nothing changed.
    pub fn insert(
        &mut self,
        node: impl Into<Weighted<I>>,
        now: Duration,
    ) -> Result<(), Refused<I>> {
        let Weighted { node: id, weight } = node.into();
        if weight == 0 {
            return Err(Refused::ZeroWeight(id));
        }
        let Err(index) = index_of(&self.nodes, id) else {
            return Err(Refused::Duplicate(id));
        };

        let new_node = Node {
            id,
            weight,
            in_flight: 0,
            incarnation: self.next_incarnation,
            health: Health::new(self.latest(now), &self.health_config),
            note: P::Note::default(),
        };
        let needed = NODES_MAX.saturating_add(1);
        list::insert(&mut self.nodes, index, new_node).map_err(|_| Refused::NoRoom { needed })?;

        // The time is recorded only now, so that a refusal changes nothing.
        self.advance(now);
        self.next_incarnation = self.next_incarnation.wrapping_add(1);
        // The nodes from `index` on have moved up by one, so the round-robin position follows.
        self.next_index += usize::from(index < self.next_index);
        Ok(())
    }

    /// Removes a node. Its requests in flight may still be ended at any time, even after it was
    /// added again.
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`].
    pub fn remove(&mut self, node: I) -> Result<(), Refused<I>> {
        let index = index_of(&self.nodes, node).map_err(|_| Refused::Unknown(node))?;
        self.nodes.retain(|other| other.id != node);
        // The nodes after `index` have moved down by one, so the round-robin position follows.
        self.next_index -= usize::from(index < self.next_index);
        Ok(())
    }

    /// Changes the weight of a node.
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`] or [`Refused::ZeroWeight`]; nothing changed. To stop a node's requests
    /// for a while, [suspend](Self::suspend) it.
    pub fn set_weight(&mut self, node: I, weight: u32) -> Result<(), Refused<I>> {
        if weight == 0 {
            return Err(Refused::ZeroWeight(node));
        }
        self.node_mut(node)?.weight = weight;
        Ok(())
    }

    /// Stops sending requests to `node` until it is [resumed](Self::resume).
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`].
    pub fn suspend(&mut self, node: I) -> Result<(), Refused<I>> {
        self.node_mut(node)?.health.suspend();
        Ok(())
    }

    /// Makes `node` available again, as if it had just been added. This also ends an ejection.
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`].
    pub fn resume(&mut self, node: I, now: Duration) -> Result<(), Refused<I>> {
        let health = Health::new(self.latest(now), &self.health_config);
        self.node_mut(node)?.health = health;
        self.advance(now);
        Ok(())
    }

    /// Resets the node's count of requests in flight.
    ///
    /// Call it when a [`Request`] was dropped, for example with a cancelled future. Ending any of
    /// the node's earlier requests afterwards changes nothing.
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`].
    pub fn abandon_requests(&mut self, node: I) -> Result<(), Refused<I>> {
        let incarnation = self.next_incarnation;
        let node = self.node_mut(node)?;
        node.in_flight = 0;
        // With a new incarnation number, `end` ignores the node's earlier requests.
        node.incarnation = incarnation;
        self.next_incarnation = incarnation.wrapping_add(1);
        Ok(())
    }

    /// Chooses the node for a request. Only policies with key affinity use `key`.
    ///
    /// Returns `None` only if there are no nodes, or all are suspended. Ejected nodes are used if
    /// no other node is available.
    #[inline]
    pub fn pick(&mut self, now: Duration, key: Key) -> Option<Request<I>> {
        let now = self.advance(now);
        let mut available = Open::new(&mut self.nodes, self.next_index, now, &self.health_config)?;
        let index = self.policy.choose(&mut available, key)?;

        let node = self.nodes.get_mut(index)?;
        node.in_flight = node.in_flight.saturating_add(1);
        self.next_index = index + 1;
        Some(Request {
            node: node.id,
            incarnation: node.incarnation,
            started_at: now,
        })
    }

    /// Reports the outcome of a request. This does nothing if its node was removed.
    #[inline]
    pub fn end(&mut self, request: Request<I>, now: Duration, outcome: Outcome) {
        let now = self.advance(now);
        // Another incarnation number means that the node was removed and added again, or that its
        // requests were abandoned. Either way, this request is no longer counted as in flight.
        let Some(node) = index_of(&self.nodes, request.node)
            .ok()
            .and_then(|index| self.nodes.get_mut(index))
            .filter(|node| node.incarnation == request.incarnation)
        else {
            return;
        };

        node.in_flight = node.in_flight.saturating_sub(1);
        match outcome {
            Outcome::Answered => node.health.on_success(request.started_at),
            Outcome::Failed => node
                .health
                .on_failure(request.started_at, now, &self.health_config),
            // A cancelled request says nothing about the node, so neither its health nor the policy
            // is updated.
            Outcome::Abandoned => return,
        }

        let feedback = Lesson {
            has_failed: outcome == Outcome::Failed,
            latency_nanos: now.saturating_sub(request.started_at),
            now_nanos: now,
        };
        self.policy.learn(&mut node.note, feedback);
    }

    /// All nodes, in the order of identifiers.
    #[must_use]
    pub fn nodes(&self) -> &[Node<I, P::Note>] {
        &self.nodes
    }

    /// The policy.
    #[must_use]
    pub const fn policy(&self) -> &P {
        &self.policy
    }

    /// The policy, for example to update its placement when the nodes change.
    #[must_use]
    pub const fn policy_mut(&mut self) -> &mut P {
        &mut self.policy
    }

    /// The later of `now` and the latest time seen, in nanoseconds.
    #[inline]
    fn latest(&self, now: Duration) -> u64 {
        self.now.max(nanos(now).min(TIME_MAX))
    }

    /// Records a clock reading, and returns the resulting current time in nanoseconds.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    fn advance(&mut self, now: Duration) -> u64 {
        let now = nanos(now).min(TIME_MAX);
        // Shifting by 10 divides by 1,024, which gives roughly microseconds.
        if let Reading::Corrected { .. } = self.clock.observe(Instant::from_micros(now >> 10)) {
            // The clock was set back, so the recorded times may lie far in the future. With zero
            // here, the maximum below is the new reading.
            self.now = 0;
            for node in &mut self.nodes {
                node.health.reset_times();
                node.note = P::Note::default();
            }
        }
        self.now = self.now.max(now);
        self.now
    }

    fn node_mut(&mut self, node: I) -> Result<&mut Node<I, P::Note>, Refused<I>> {
        index_of(&self.nodes, node)
            .ok()
            .and_then(|index| self.nodes.get_mut(index))
            .ok_or(Refused::Unknown(node))
    }
}
