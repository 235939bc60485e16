//! The limit on a node's partitions, and assignment within that limit.
//!
//! `Partitions::bounded` and `Partitions::rebalance` fill a table with the owner of each partition.
//! Each partition is looked up as a key in another placement, the `source`, and goes to the first
//! candidate that is below its limit. [`Quotas`] tracks how much room each node has left. `N` is a
//! node identifier, with or without a weight.

use crate::{Identifier, Key, Placement, Refused, Weighted, list};

/// The number of further partitions that each node may take. It is negative if the node must give
/// some up.
///
/// Each node's bound is at least its share, and the shares add up to all partitions. So while a
/// partition is unassigned, some node is below its bound, for any weights.
pub(super) struct Quotas<'a, N> {
    nodes: &'a [N],
    /// The quota of each node, in the order of `nodes`.
    remaining: &'a mut [i64],
}

impl<'a, N: Copy> Quotas<'a, N> {
    /// Validates the nodes, and sets each quota to the node's limit. The quotas are stored in
    /// `scratch`.
    pub(super) fn new<I: Identifier>(
        nodes: &'a [N],
        partitions: u32,
        excess_percent: u16,
        scratch: &'a mut [i64],
    ) -> Result<Self, Refused<I>>
    where
        N: Into<Weighted<I>>,
    {
        let (total_weight, _) = list::weight_sum_and_min(nodes)?;
        // Called only to reject duplicate nodes.
        list::check_distinct(nodes, |node| (*node).into().node)?;

        let needed = nodes.len();
        let remaining = scratch
            .get_mut(..needed)
            .ok_or(Refused::NoRoom { needed })?;
        for (node, remaining) in nodes.iter().zip(&mut *remaining) {
            let Weighted { weight, .. } = (*node).into();
            *remaining = i64::from(bound(partitions, weight, total_weight, excess_percent));
        }
        Ok(Self { nodes, remaining })
    }

    /// The remaining quota of `node`, or `None` if it is not listed.
    pub(super) fn remaining<I: Identifier>(&mut self, node: I) -> Option<&mut i64>
    where
        N: Into<Weighted<I>>,
    {
        let mut ids = self.nodes.iter().map(|node| (*node).into().node);
        let index = ids.position(|id| id == node)?;
        self.remaining.get_mut(index)
    }

    /// Returns the node for `partition`, and charges its quota. It is the first candidate of the
    /// placement `source` that has room. The result is `None` only if all nodes are full.
    pub(super) fn assign<I: Identifier, P: Placement<Node = I>>(
        &mut self,
        partition: u32,
        source: &P,
    ) -> Option<I>
    where
        N: Into<Weighted<I>>,
    {
        let node = source
            .find_offer(key(partition), |node| {
                self.remaining(node).is_some_and(|remaining| *remaining > 0)
            })
            .or_else(|| self.first_with_room())?;
        *self.remaining(node)? -= 1;
        Some(node)
    }

    /// Returns the smallest node that has room. This is the fallback if `source` lacks some of the
    /// nodes, and all of its own nodes are full.
    fn first_with_room<I: Identifier>(&self) -> Option<I>
    where
        N: Into<Weighted<I>>,
    {
        let nodes = self.nodes.iter().zip(&*self.remaining);
        let free = nodes.filter(|(_, remaining)| **remaining > 0);
        free.map(|(node, _)| (*node).into().node).min()
    }
}

/// The key under which a partition is placed.
pub(super) const fn key(partition: u32) -> Key {
    Key::number(partition as u64)
}

/// A node's limit: `partitions * weight / total_weight`, increased by `excess_percent` percent and
/// rounded up.
///
/// The full product would need 81 bits, so the percentage is applied separately to the share's
/// integer part and to its remainder.
fn bound(partitions: u32, weight: u32, total_weight: u32, excess_percent: u16) -> u32 {
    let total_weight = u64::from(total_weight.max(1));
    let percent = 100 + u64::from(excess_percent);
    let share = u64::from(partitions) * u64::from(weight);

    // `whole` counts hundredths of a partition, and `rest` counts `1 / (100 * total_weight)`.
    let whole = share / total_weight * percent;
    let rest = share % total_weight * percent + whole % 100 * total_weight;
    let bound = whole / 100 + rest.div_ceil(100 * total_weight);
    u32::try_from(bound).unwrap_or(u32::MAX)
}
