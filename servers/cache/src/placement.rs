//! Which nodes hold a key, in this node's current view.
//!
//! Live members are on a hash ring, with virtual nodes in proportion to their memory. A key is held
//! by the first few members that follow it on the ring. When a node fails, the next one takes over
//! and no other key moves. When it returns, it gets the same keys back.
//!
//! The [node](crate::node) builds a new [`View`] whenever the live members change. It routes
//! requests by [`View::owners`], and learns from [`View::gains`] which ranges it has to fetch.

use core::num::NonZeroU16;
use std::collections::BTreeMap;

use hashring::plan::Plan;
use hashring::replicas::Candidates;
use hashring::ring::{self, Point};
use hashring::{Key, Weighted};

use crate::members::Members;
use crate::ranges::Ranges;

/// The most copies of a value.
pub const REPLICAS_MAX: usize = 4;
/// The virtual nodes on the ring for each MiB. With 8 MiB or more, the busiest of equal nodes gets
/// about 1.15 times the average share.
const POINTS_PER_MIB: NonZeroU16 = NonZeroU16::new(16).unwrap();

/// A hash ring of node ids, whose points are stored in a `Vec`.
type Ring = ring::Ring<u16, Vec<Point<u16>>>;

/// A short list of nodes, in order of preference.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Nodes {
    nodes: [u16; REPLICAS_MAX],
    len: usize,
}

impl Nodes {
    /// The node ids, in order.
    pub fn as_slice(&self) -> &[u16] {
        self.nodes.get(..self.len).unwrap_or_default()
    }

    /// The most preferred node.
    pub fn first(&self) -> Option<u16> {
        self.as_slice().first().copied()
    }

    /// Removes the first node.
    pub fn drop_first(&mut self) {
        self.nodes.rotate_left(1);
        self.len = self.len.saturating_sub(1);
    }

    /// Whether `node` is in the list.
    pub fn contains(&self, node: u16) -> bool {
        self.as_slice().contains(&node)
    }
}

impl FromIterator<u16> for Nodes {
    /// Collects the first [`REPLICAS_MAX`] nodes, and ignores the rest.
    fn from_iter<T: IntoIterator<Item = u16>>(nodes: T) -> Self {
        let mut list = Self::default();
        for (slot, node) in list.nodes.iter_mut().zip(nodes) {
            *slot = node;
            list.len += 1;
        }
        list
    }
}

/// The live members and the resulting placement. It is immutable: a change creates a new view.
#[derive(Debug)]
pub struct View {
    /// `None` if no member is up.
    ring: Option<Ring>,
    /// The id and the memory in MiB of each live member, in order of id.
    up: Vec<(u16, u32)>,
    replicas: usize,
}

impl View {
    /// The placement for `members`, of which `is_up` selects the live ones, with `replicas` copies
    /// of each value.
    pub fn new(members: &Members, is_up: impl Fn(u16) -> bool, replicas: usize) -> Self {
        let up = live_members(members, is_up).collect();
        Self::of(up, replicas.clamp(1, REPLICAS_MAX))
    }

    /// Whether `members` and `is_up` still give the live members of this view. The check is cheap,
    /// because it builds no ring.
    pub fn is_current(&self, members: &Members, is_up: impl Fn(u16) -> bool) -> bool {
        live_members(members, is_up).eq(self.up.iter().copied())
    }

    /// Builds the ring for the live members `up`, each with its memory in MiB.
    fn of(up: Vec<(u16, u32)>, replicas: usize) -> Self {
        let total_mib = up.iter().map(|(_, memory)| *memory as usize).sum::<usize>();
        let slots = ring::slots(total_mib * usize::from(POINTS_PER_MIB.get()));
        let nodes = up.iter().map(|(id, memory)| Weighted::new(*id, *memory));
        Self {
            // The vector is only storage for the ring, which overwrites its contents.
            ring: Ring::new(vec![Point::new(0, 0); slots], POINTS_PER_MIB, nodes).ok(),
            up,
            replicas,
        }
    }

    /// The view that this node would have if `node` were down.
    pub fn without(&self, node: u16) -> Self {
        let others = self.up.iter().filter(|(id, _)| *id != node);
        Self::of(others.copied().collect(), self.replicas)
    }

    /// Whether the other view places every key the same way.
    pub fn is_same(&self, other: &Self) -> bool {
        self.up == other.up
    }

    /// The ids of the live members.
    pub fn up(&self) -> impl Iterator<Item = u16> {
        self.up.iter().map(|(id, _)| *id)
    }

    /// The owners of a key. The first one orders its operations.
    pub fn owners(&self, key: Key) -> Nodes {
        self.owners_without(key, &[])
    }

    /// The owners of a key if the nodes in `silent` were down.
    pub fn owners_without(&self, key: Key, silent: &[u16]) -> Nodes {
        let Some(ring) = &self.ring else {
            return Nodes::default();
        };

        // The closure gives the failure domains of a node. The cache has none.
        let candidates = Candidates::new(ring, key, |_| []);
        let mut slots = [0; REPLICAS_MAX];
        // This saves each request a search for a node that does not exist.
        let count = self.replicas.min(self.up.len());
        let slots = slots.get_mut(..count).unwrap_or_default();
        let preferred = candidates.preferred(slots);
        if silent.is_empty() {
            return preferred.iter().copied().collect();
        }

        // Replace each silent owner with a node that follows it on the ring.
        let mut acting = [None; REPLICAS_MAX];
        let is_up = |node| !silent.contains(&node);
        candidates.acting(preferred, is_up, &mut acting);

        // Substitutes come last, because the remaining owners already have the key.
        let acting = acting.iter().take(preferred.len()).flatten().copied();
        let (remaining, substitutes): (Vec<u16>, Vec<u16>) =
            acting.partition(|id| preferred.contains(id));
        remaining.into_iter().chain(substitutes).collect()
    }

    /// The ranges that `node` has gained since the view `before`, grouped by their former holders.
    pub fn gains(&self, before: &Self, node: u16) -> BTreeMap<Nodes, Ranges> {
        match self.replicas {
            1 => self.gains_of::<1>(before, node),
            2 => self.gains_of::<2>(before, node),
            3 => self.gains_of::<3>(before, node),
            _ => self.gains_of::<REPLICAS_MAX>(before, node),
        }
    }

    /// Does the work of `gains`. The plan of `hashring` takes the number of copies as a constant.
    fn gains_of<const COPIES: usize>(&self, before: &Self, node: u16) -> BTreeMap<Nodes, Ranges> {
        let mut gains = BTreeMap::<Nodes, Ranges>::new();
        let (Some(new), Some(old)) = (&self.ring, &before.ring) else {
            return gains;
        };

        let plan = Plan::new(old, new).copies::<COPIES>();
        for moved in plan.moves().filter(|moved| moved.to == node) {
            let is_up = |id: &u16| self.up().any(|up| up == *id);
            // Prefer live sources. The others are worth trying too: a node that left on purpose may
            // still answer. The node that gives the range up comes last among its kind. If `node`
            // has restarted before it counted as down, that one has never had the values.
            let mut sources = Vec::from_iter(plan.sources(moved));
            sources.sort_by_key(|id| (!is_up(id), *id == moved.from));
            let ranges = gains.entry(Nodes::from_iter(sources)).or_default();
            ranges.push(moved.positions.first, moved.positions.last);
        }
        gains
    }
}

/// The id and memory of each member that is up and has not left.
fn live_members(
    members: &Members,
    is_up: impl Fn(u16) -> bool,
) -> impl Iterator<Item = (u16, u32)> {
    let members = members.iter();
    let live = members.filter(move |(id, member)| member.is_in && is_up(*id));
    live.map(|(id, member)| (id, member.memory))
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::net::Ipv4Addr;

    fn view(ids: &[u16], down: &[u16]) -> View {
        let mut members = Members::default();
        for id in ids {
            members.declare(*id, (Ipv4Addr::LOCALHOST, *id).into(), 8, true);
        }
        View::new(&members, |id| !down.contains(&id), 2)
    }

    fn keys() -> impl Iterator<Item = Key> {
        (0..2000).map(Key::number)
    }

    #[test]
    fn substitutes_match_the_ring_without_the_node() {
        let all = view(&[1, 2, 3, 4], &[]);
        let less = view(&[1, 2, 4], &[]);
        for key in keys() {
            assert_eq!(all.owners_without(key, &[3]), less.owners(key));
            assert_eq!(all.without(3).owners(key), less.owners(key));
            assert_eq!(view(&[1, 2, 3, 4], &[3]).owners(key), less.owners(key));
        }
    }

    #[test]
    fn gains_are_exactly_the_keys_that_a_node_did_not_hold() {
        for (before, after) in [
            (&[1, 2, 3][..], &[1, 2, 3, 4][..]),
            (&[1, 2, 3], &[1, 3]),
            (&[1], &[1, 2]),
            (&[1, 2], &[3, 4]),
        ] {
            let before = view(before, &[]);
            let after = view(after, &[]);
            for node in 1..=4 {
                let gains = after.gains(&before, node);
                for key in keys() {
                    let holders = before.owners(key);
                    let is_new = after.owners(key).contains(node) && !holders.contains(node);
                    let mut found = gains.iter().filter(|(_, ranges)| ranges.contains(key));
                    let sources = found.next().map(|(sources, _)| *sources);
                    assert_eq!(sources.is_some(), is_new);
                    let is_holder = |id: &u16| holders.contains(*id);
                    assert!(sources.is_none_or(|sources| sources.as_slice().iter().all(is_holder)));
                    assert_eq!(found.next(), None, "once is enough");
                }
            }
        }
    }

    #[test]
    fn a_node_that_refetches_gains_all_that_it_holds() {
        let view = view(&[1, 2, 3], &[]);
        let gains = view.gains(&view.without(1), 1);
        let is_gained = |key| gains.values().any(|ranges| ranges.contains(key));
        assert!(keys().all(|key| is_gained(key) == view.owners(key).contains(1)));
    }

    #[test]
    fn a_node_that_refetches_asks_the_other_owner_first() {
        let view = view(&[1, 2, 3], &[]);
        for (sources, ranges) in view.gains(&view.without(1), 1) {
            let first = sources.first().unwrap();
            let mut gained = keys().filter(|key| ranges.contains(*key)).peekable();
            assert!(gained.peek().is_some());
            assert!(gained.all(|key| view.owners(key).contains(first)));
        }
    }

    #[test]
    fn key_has_no_owner_if_no_node_is_up() {
        let key = Key::number(1);
        assert_eq!(view(&[1], &[1]).owners(key), Nodes::default());
        assert_eq!(view(&[], &[]).owners(key), Nodes::default());
        assert_eq!(view(&[1], &[]).owners_without(key, &[1]), Nodes::default());
    }
}
