//! The balancer: the node table, the requests in flight and the policy.

use core::time::Duration;

use clocks::{Instant, Latest, Reading};
use heapless::Vec;

use super::decay::nanos;
use super::health::{Caution, Health, LATEST, Rules};
use super::node::{Node, Open, place};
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
    stay: u32,
    began: u64,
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
/// back counts as the latest one seen. Two advancing times in a row that are both more than about
/// 10 s back mean that the clock was corrected, as after a reading far in the future. The balancer
/// then continues from there: ejections and slow starts end, and the policy's per-node state is
/// reset.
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
    rules: Rules,
    /// The index after that of the last pick.
    turn: usize,
    /// The next incarnation number for a node.
    stays: u32,
    /// The latest time, in nanoseconds.
    now: u64,
    /// The same time in units of 1,024 ns, which approximate microseconds without a division.
    clock: Latest,
}

impl<I: Identifier, P: Policy<I>, const NODES_MAX: usize> Balancer<I, P, NODES_MAX> {
    /// A balancer without nodes.
    #[must_use]
    pub const fn new(policy: P, caution: Caution) -> Self {
        Self {
            nodes: Vec::new(),
            policy,
            rules: Rules::new(caution),
            turn: 0,
            stays: 0,
            now: 0,
            clock: Latest::new(Instant::ZERO),
        }
    }

    /// Adds a node, with a slow start if the [`Caution`] has one.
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
        let Err(at) = place(&self.nodes, id) else {
            return Err(Refused::Duplicate(id));
        };
        let newcomer = Node {
            id,
            weight,
            in_flight: 0,
            stay: self.stays,
            health: Health::new(self.latest(now), &self.rules),
            note: P::Note::default(),
        };
        let needed = NODES_MAX.saturating_add(1);
        list::insert(&mut self.nodes, at, newcomer).map_err(|_| Refused::NoRoom { needed })?;
        self.advance(now);
        self.stays = self.stays.wrapping_add(1);
        self.turn += usize::from(at < self.turn);
        Ok(())
    }

    /// Removes a node. Its requests in flight may still be ended at any time, even after it was
    /// added again.
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`].
    pub fn remove(&mut self, node: I) -> Result<(), Refused<I>> {
        let at = place(&self.nodes, node).map_err(|_| Refused::Unknown(node))?;
        self.nodes.retain(|other| other.id != node);
        self.turn -= usize::from(at < self.turn);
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
        let health = Health::new(self.latest(now), &self.rules);
        self.node_mut(node)?.health = health;
        self.advance(now);
        Ok(())
    }

    /// Resets the node's count of requests in flight.
    ///
    /// Call it when a [`Request`] was dropped, for example with a cancelled future. The node's
    /// other requests may still be ended, which changes nothing.
    ///
    /// # Errors
    ///
    /// [`Refused::Unknown`].
    pub fn abandon_requests(&mut self, node: I) -> Result<(), Refused<I>> {
        let stay = self.stays;
        let node = self.node_mut(node)?;
        (node.in_flight, node.stay) = (0, stay);
        self.stays = stay.wrapping_add(1);
        Ok(())
    }

    /// Chooses the node for a request. Only policies with key affinity use `key`.
    ///
    /// Returns `None` only if there are no nodes, or all are suspended. Ejected nodes are used if
    /// no other node is available.
    #[inline]
    pub fn pick(&mut self, now: Duration, key: Key) -> Option<Request<I>> {
        let now = self.advance(now);
        let mut open = Open::new(&mut self.nodes, self.turn, now, &self.rules)?;
        let place = self.policy.choose(&mut open, key)?;
        let node = self.nodes.get_mut(place)?;
        node.in_flight = node.in_flight.saturating_add(1);
        self.turn = place + 1;
        Some(Request {
            node: node.id,
            stay: node.stay,
            began: now,
        })
    }

    /// Reports the outcome of a request. This does nothing if its node was removed.
    #[inline]
    pub fn end(&mut self, request: Request<I>, now: Duration, outcome: Outcome) {
        let now = self.advance(now);
        let Some(node) = place(&self.nodes, request.node)
            .ok()
            .and_then(|place| self.nodes.get_mut(place))
            .filter(|node| node.stay == request.stay)
        else {
            return;
        };
        node.in_flight = node.in_flight.saturating_sub(1);
        match outcome {
            Outcome::Answered => node.health.succeeded(request.began),
            Outcome::Failed => node.health.failed(request.began, now, &self.rules),
            Outcome::Abandoned => return,
        }
        let lesson = Lesson {
            has_failed: outcome == Outcome::Failed,
            latency_nanos: now.saturating_sub(request.began),
            now_nanos: now,
        };
        self.policy.learn(&mut node.note, lesson);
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
        self.now.max(nanos(now).min(LATEST))
    }

    /// Records a clock reading, and returns the resulting current time in nanoseconds.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    fn advance(&mut self, now: Duration) -> u64 {
        let now = nanos(now).min(LATEST);
        if let Reading::Corrected { .. } = self.clock.observe(Instant::from_micros(now >> 10)) {
            self.now = 0;
            for node in &mut self.nodes {
                node.health.forget();
                node.note = P::Note::default();
            }
        }
        self.now = self.now.max(now);
        self.now
    }

    fn node_mut(&mut self, node: I) -> Result<&mut Node<I, P::Note>, Refused<I>> {
        place(&self.nodes, node)
            .ok()
            .and_then(|place| self.nodes.get_mut(place))
            .ok_or(Refused::Unknown(node))
    }
}
