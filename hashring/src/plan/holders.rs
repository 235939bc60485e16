//! The set of nodes that store the replicas of a key.
//!
//! `Placement::holders` returns it. Plans and migrations compare a key's [`Holders`] in the old and
//! the new placement to find the replicas that move. `I` is the node identifier, and `K` the number
//! of copies.

use core::ops::Deref;

/// Up to `K` distinct nodes that store a key, starting with the owner. It dereferences to a slice.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Holders<I, const K: usize>(
    /// If there are fewer nodes, the remaining slots repeat the owner.
    [I; K],
);

impl<I: Copy + PartialEq, const K: usize> Holders<I, K> {
    /// Collects the owner and the first other distinct `candidates`, up to `K` nodes in all.
    pub(crate) fn first<O: IntoIterator<Item = I>>(
        owner: I,
        candidates: impl FnOnce() -> O,
    ) -> Self {
        Self::walk(owner, candidates, K, None)
    }

    /// As `first`, for candidates that lie on a circle with at most `nodes_max` distinct nodes.
    ///
    /// `previous` is the result of the walk that began one candidate earlier. The two differ only
    /// in the rank of the previous owner, so this walk ends where it meets that node again. Of a
    /// series of such walks, at most `K` pass any one candidate.
    pub(crate) fn walk<O: IntoIterator<Item = I>>(
        owner: I,
        candidates: impl FnOnce() -> O,
        nodes_max: usize,
        previous: Option<Self>,
    ) -> Self {
        let mut holders = Self([owner; K]);
        // A single copy needs only the owner, so the candidates are not even computed.
        if K > 1 {
            let mut candidates = candidates().into_iter();
            let mut filled = 1;
            while filled < K.min(nodes_max) {
                let Some(node) = candidates.next() else { break };
                holders.push(&mut filled, node);
                if let Some(Self(previous)) = &previous
                    && previous.first() == Some(&node)
                {
                    for node in previous {
                        holders.push(&mut filled, *node);
                    }
                    break;
                }
            }
        }
        holders
    }

    /// Puts `node` after the `filled` slots, if it is new and there is room.
    fn push(&mut self, filled: &mut usize, node: I) {
        if !self.contains(node)
            && let Some(slot) = self.0.get_mut(*filled)
        {
            *slot = node;
            *filled += 1;
        }
    }

    /// Returns each node once, starting with the owner. There may be fewer than `K`.
    #[must_use]
    pub fn nodes(&self) -> &[I] {
        // The nodes end where the padding begins, at the first repetition of the owner.
        let owner = self.0.first();
        let others = self.0.iter().skip(1);
        let others = others.take_while(|node| Some(*node) != owner).count();
        self.0.get(..=others).unwrap_or_default()
    }

    pub(super) fn contains(&self, node: I) -> bool {
        self.0.contains(&node)
    }

    /// Each node once, like `nodes`, but by value.
    pub(super) fn iter(self) -> impl Iterator<Item = I> {
        let owner = self.0.first().copied();
        let others = self.0.into_iter().skip(1);
        owner
            .into_iter()
            .chain(others.filter(move |node| Some(*node) != owner))
    }

    /// The nodes that are not in `others`.
    pub(super) fn without(&self, others: &Self) -> impl Iterator<Item = I> {
        let nodes = self.nodes().iter().copied();
        nodes.filter(|node| !others.contains(*node))
    }

    /// Whether both have the same nodes, in any order.
    pub(crate) fn same_nodes(self, others: Self) -> bool {
        let mut pairs = self.0.iter().zip(&others.0);
        pairs.all(|(own, other)| others.contains(*own) && self.contains(*other))
    }
}

/// The same slice as [`nodes`](Holders::nodes).
impl<I: Copy + PartialEq, const K: usize> Deref for Holders<I, K> {
    type Target = [I];

    fn deref(&self) -> &[I] {
        self.nodes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slice_has_each_node_once_without_the_padding() {
        let holders = Holders::<u8, 3>::first(7, || [7, 9]);
        assert_eq!((holders.len(), &holders[..]), (2, &[7, 9][..]));
    }
}
