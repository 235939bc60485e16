//! The set of nodes that store the replicas of a key.
//!
//! `Placement::holders` returns it. Plans and migrations compare a key's [`Holders`] in the old and
//! the new placement to find the replicas that move. `I` is the node identifier, and `K` the number
//! of copies.

/// Up to `K` distinct nodes that store a key, starting with the owner.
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
        let mut holders = [owner; K];
        // A single copy needs only the owner, so the candidates are not even computed.
        if K > 1 {
            let mut candidates = candidates().into_iter();
            let mut filled = 1;
            while filled < K {
                let Some(node) = candidates.next() else { break };
                if !holders.contains(&node)
                    && let Some(slot) = holders.get_mut(filled)
                {
                    *slot = node;
                    filled += 1;
                }
            }
        }
        Self(holders)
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
    pub(super) fn without(self, others: Self) -> impl Iterator<Item = I> {
        self.iter().filter(move |node| !others.contains(*node))
    }

    /// Whether both have the same nodes, in any order.
    pub(crate) fn same_nodes(self, others: Self) -> bool {
        self.without(others).next().is_none() && others.without(self).next().is_none()
    }
}
