//! The id of an interval tree clock stamp: a binary tree over the interval from 0 to 1, whose
//! leaves are `true` for the parts that the stamp owns.
//!
//! [`Stamp::fork`](super::Stamp::fork) splits an id, and
//! [`Stamp::take_over`](super::Stamp::take_over) sums two. A [`Tree`] is stored as its leaves, from
//! left to right. A leaf's `opens` is the number of inner nodes whose leftmost leaf it is, so
//! `((a, b), c)` has the `opens` 2, 0, 0. In *normal form*, no node has two equal leaves as
//! children.

use super::tree::Tree;
use super::walk::{Depths, overlay};
use super::{Full, JoinError};

impl<const LEAVES: usize> Tree<bool, LEAVES> {
    /// Whether the id owns no part of the interval.
    pub(super) fn owns_nothing(&self) -> bool {
        // In normal form, a tree without an owned leaf has collapsed into a single leaf.
        self.values() == [false]
    }

    /// The depth of the deepest leaf.
    pub(super) fn depth(&self) -> usize {
        let mut depths = Depths::<LEAVES>::new();
        let deepest = self.opens().iter().map(|opens| depths.next(*opens)).max();
        usize::from(deepest.unwrap_or_default())
    }

    /// Splits the id into two disjoint ids. A single owned leaf is halved. Several owned leaves are
    /// divided at their lowest common ancestor.
    pub(super) fn split(&self) -> Result<(Self, Self), Full> {
        let owned = || {
            self.values()
                .iter()
                .enumerate()
                .filter(|(_, owned)| **owned)
        };
        // The indexes of the first and the last owned leaf. Leaves before `cut` go to the left id.
        let first = owned().next().map_or(0, |(leaf, _)| leaf);
        let last = owned().next_back().map_or(0, |(leaf, _)| leaf);
        let cut = self.split_point(first, last);

        let (mut left, mut right) = (Self::empty(), Self::empty());
        for (leaf, (opens, owned)) in self.leaves().enumerate() {
            if owned && first == last {
                // The only owned leaf becomes an inner node, and each id gets one of its children.
                let opens = opens.saturating_add(1);
                left.push(opens, true)?;
                left.push(0, false)?;
                right.push(opens, false)?;
                right.push(0, true)?;
            } else {
                left.push(opens, owned && leaf < cut)?;
                right.push(opens, owned && leaf >= cut)?;
            }
        }
        Ok((left, right))
    }

    /// The first leaf of the right child of the lowest common ancestor of the leaves `first` and
    /// `last`.
    ///
    /// `pending` counts the subtrees that a preorder walk has yet to visit, which is lower at the
    /// start of a shallower right child. So the split point is the leaf in `first + 1..=last` where
    /// it is smallest. Right children nested in that one can tie with it, so the first such leaf is
    /// taken.
    fn split_point(&self, first: usize, last: usize) -> usize {
        let mut pending = 1_usize;
        // The smallest `pending` so far, and the index of its leaf.
        let mut shallowest = (usize::MAX, first);
        for (leaf, opens) in self.opens().iter().enumerate() {
            if leaf > first && leaf <= last {
                shallowest = shallowest.min((pending, leaf));
            }
            // The leaf completes one subtree, and each node that it opens adds a right child.
            pending = pending
                .saturating_add(usize::from(*opens))
                .saturating_sub(1);
        }
        shallowest.1
    }

    /// The union of two ids, which must be disjoint.
    pub(super) fn sum(&self, other: &Self) -> Result<Self, JoinError> {
        if overlay(self.leaves(), other.leaves()).any(|(_, (left, right))| left && right) {
            return Err(JoinError::Overlap);
        }
        Ok(self.merge(other, |left, right| left || right)?)
    }
}
