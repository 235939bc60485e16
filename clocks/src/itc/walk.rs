//! Iterative traversals of the binary trees of interval tree clocks. Such a tree divides the
//! interval from 0 to 1, with each inner node halving its part. It is stored as its leaves, from
//! left to right.
//!
//! A leaf *opens* the inner nodes whose leftmost leaf it is, and is stored with their number,
//! `opens`. So `((a, b), c)` has the `opens` 2, 0, 0. A subtree is *pending* if a preorder walk has
//! yet to visit it.

use core::cmp::Ordering;

/// Lays one tree over the other. It yields the leaves of the tree that has the inner nodes of both,
/// each as its `opens` and the values of both trees there.
///
/// Where one tree has a leaf and the other a subtree, the leaf is repeated for each leaf of the
/// subtree. This takes time linear in the number of leaves.
#[inline]
pub(super) fn overlay<A: Copy, B: Copy>(
    lefts: impl Iterator<Item = (u8, A)>,
    rights: impl Iterator<Item = (u8, B)>,
) -> impl Iterator<Item = (u8, (A, B))> {
    Overlay {
        lefts,
        rights,
        wider: Wider::Neither,
    }
}

/// The iterator behind [`overlay`].
struct Overlay<L, R, A, B> {
    lefts: L,
    rights: R,
    wider: Wider<A, B>,
}

/// Which tree's current leaf spans a whole subtree of the other tree. It holds that leaf's value
/// and the number of subtrees pending within the span.
enum Wider<A, B> {
    /// The next leaves of both trees start at the same point.
    Neither,
    Left(A, u8),
    Right(B, u8),
}

impl<L, R, A: Copy, B: Copy> Iterator for Overlay<L, R, A, B>
where
    L: Iterator<Item = (u8, A)>,
    R: Iterator<Item = (u8, B)>,
{
    type Item = (u8, (A, B));

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        match self.wider {
            Wider::Neither => {
                let (left_opens, left) = self.lefts.next()?;
                let (right_opens, right) = self.rights.next()?;
                // Both leaves start at the same point. The one that opens fewer nodes is wider, and
                // also spans the right child of each extra node in the other tree.
                let pending = left_opens.abs_diff(right_opens);
                self.wider = match left_opens.cmp(&right_opens) {
                    Ordering::Less => Wider::Left(left, pending),
                    Ordering::Equal => Wider::Neither,
                    Ordering::Greater => Wider::Right(right, pending),
                };
                Some((left_opens.max(right_opens), (left, right)))
            }
            Wider::Left(left, pending) => {
                let (opens, right) = self.rights.next()?;
                self.wider = match pending_after(pending, opens) {
                    0 => Wider::Neither,
                    pending => Wider::Left(left, pending),
                };
                Some((opens, (left, right)))
            }
            Wider::Right(right, pending) => {
                let (opens, left) = self.lefts.next()?;
                self.wider = match pending_after(pending, opens) {
                    0 => Wider::Neither,
                    pending => Wider::Right(right, pending),
                };
                Some((opens, (left, right)))
            }
        }
    }
}

/// The number of pending subtrees after a leaf. The leaf completes one, and each node that it opens
/// adds a right child. This never exceeds the number of remaining leaves, so it fits in a `u8`.
#[inline]
fn pending_after(pending: u8, opens: u8) -> u8 {
    pending.saturating_sub(1).saturating_add(opens)
}

/// Computes the depth of each leaf in a left-to-right pass.
pub(super) struct Depths<const LEAVES: usize> {
    /// The depths of the pending right children.
    pending_depths: Stack<u8, LEAVES>,
    /// The depth at which the next subtree starts.
    next_subtree: u8,
}

impl<const LEAVES: usize> Depths<LEAVES> {
    #[inline]
    pub(super) fn new() -> Self {
        Self {
            pending_depths: Stack::new(),
            next_subtree: 0,
        }
    }

    /// The depth at which the next subtree starts. It is zero before the first leaf and after the
    /// last.
    #[inline]
    pub(super) fn next_subtree(&self) -> u8 {
        self.next_subtree
    }

    /// The depth of the next leaf, which opens `opens` nodes.
    #[inline]
    pub(super) fn next(&mut self, opens: u8) -> u8 {
        // Go down one level for each opened node, and remember the depth of its right child.
        for _ in 0..opens {
            self.next_subtree = self.next_subtree.saturating_add(1);
            self.pending_depths.push(self.next_subtree);
        }
        let depth = self.next_subtree;
        self.next_subtree = self.pending_depths.pop().unwrap_or_default();
        depth
    }
}

/// An explicit stack in place of recursion. A tree has fewer right children than leaves, so it
/// never overflows.
pub(super) struct Stack<T, const LEAVES: usize> {
    items: [T; LEAVES],
    len: usize,
}

impl<T: Copy + Default, const LEAVES: usize> Stack<T, LEAVES> {
    #[inline]
    pub(super) fn new() -> Self {
        Self {
            items: [T::default(); LEAVES],
            len: 0,
        }
    }

    #[inline]
    pub(super) fn push(&mut self, item: T) {
        if let Some(slot) = self.items.get_mut(self.len) {
            *slot = item;
            self.len = self.len.saturating_add(1);
        }
    }

    #[inline]
    pub(super) fn pop(&mut self) -> Option<T> {
        self.len = self.len.checked_sub(1)?;
        self.items.get(self.len).copied()
    }
}
