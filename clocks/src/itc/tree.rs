//! The binary tree behind the ids and event trees of interval tree clocks. It represents a
//! piecewise constant function on the interval `[0, 1)`, which each inner node halves.
//!
//! Storing only the leaves avoids recursion and inner nodes, and gives each tree one
//! representation. The cost is that each leaf holds a full counter, where the paper holds a small
//! offset from its parent. The wire encoding stores differences and is compact.

use core::{fmt, hash};

use super::Full;
use super::walk::{Depths, overlay};
use crate::DecodeError;

/// A binary tree, stored as its leaves from left to right.
///
/// A leaf *opens* the inner nodes whose leftmost leaf it is: one for each opening parenthesis
/// directly before it. These counts determine the shape. `((a, b), c)` has the counts 2, 0, 0, and
/// `(a, (b, c))` has 1, 1, 0.
///
/// The tree is always in normal form, in which no node has two equal leaves as children. So equal
/// functions have equal trees.
#[derive(Clone)]
pub(super) struct Tree<V, const LEAVES: usize> {
    /// For each leaf, the number of inner nodes that it opens.
    opens: [u8; LEAVES],
    values: [V; LEAVES],
    /// The number of leaves in use. Both arrays may hold stale data beyond it.
    len: usize,
}

impl<V: Copy + Default + PartialEq, const LEAVES: usize> Tree<V, LEAVES> {
    /// A tree without leaves, which is valid only once [`Tree::push`] has completed it.
    #[inline]
    pub(super) fn empty() -> Self {
        const {
            assert!(
                LEAVES > 0 && LEAVES <= 256,
                "a stamp has room for 1 to 256 leaves"
            );
        }
        Self {
            opens: [0; LEAVES],
            values: [V::default(); LEAVES],
            len: 0,
        }
    }

    /// A tree with a single leaf.
    pub(super) fn uniform(value: V) -> Self {
        Self {
            values: [value; LEAVES],
            len: 1,
            ..Self::empty()
        }
    }

    #[inline]
    pub(super) fn opens(&self) -> &[u8] {
        self.opens.get(..self.len).unwrap_or_default()
    }

    #[inline]
    pub(super) fn values(&self) -> &[V] {
        self.values.get(..self.len).unwrap_or_default()
    }

    /// The leaf values. The caller must not make sibling leaves equal, which would break the normal
    /// form.
    #[inline]
    pub(super) fn values_mut(&mut self) -> &mut [V] {
        self.values.get_mut(..self.len).unwrap_or_default()
    }

    /// The leaves from left to right, as the number of nodes opened and the value.
    #[inline]
    pub(super) fn leaves(&self) -> impl Iterator<Item = (u8, V)> {
        let values = self.values().iter().copied();
        self.opens().iter().copied().zip(values)
    }

    /// Adds a leaf on the right, and collapses it with its left sibling if they are equal.
    #[inline]
    pub(super) fn push(&mut self, opens: u8, value: V) -> Result<(), Full> {
        self.len = push(&mut self.opens, &mut self.values, self.len, opens, value)?;
        Ok(())
    }

    /// Combines two trees pointwise with `combine`.
    ///
    /// Equal leaves collapse only when the last of them is pushed, so the scratch space holds the
    /// leaves of both trees. Only the result has to fit in `LEAVES`.
    #[inline]
    pub(super) fn merge(&self, other: &Self, combine: impl Fn(V, V) -> V) -> Result<Self, Full> {
        let mut opens = [[0; LEAVES]; 2];
        let mut values = [[V::default(); LEAVES]; 2];
        let mut len = 0;
        for (leaf_opens, (left, right)) in overlay(self.leaves(), other.leaves()) {
            let opens = opens.as_flattened_mut();
            let values = values.as_flattened_mut();
            len = push(opens, values, len, leaf_opens, combine(left, right))?;
        }
        if len > LEAVES {
            return Err(Full);
        }

        // The result is in the first half of the scratch space.
        let ([opens, _], [values, _]) = (opens, values);
        Ok(Self { opens, values, len })
    }
}

/// Appends a leaf to the first `len` leaves, keeps the normal form, and returns the new length.
#[inline]
fn push<V: Copy + PartialEq>(
    opens: &mut [u8],
    values: &mut [V],
    mut len: usize,
    mut leaf_opens: u8,
    value: V,
) -> Result<usize, Full> {
    // A leaf that opens no node is a right child. If the previous leaf opened a node, it is the
    // left sibling. Equal siblings collapse into one leaf, which may be a right child in turn.
    while leaf_opens == 0
        && let Some(last) = len.checked_sub(1)
        && values.get(last) == Some(&value)
        && let Some(parent_opens) = opens.get(last).and_then(|count| count.checked_sub(1))
    {
        leaf_opens = parent_opens;
        len = last;
    }
    *opens.get_mut(len).ok_or(Full)? = leaf_opens;
    *values.get_mut(len).ok_or(Full)? = value;
    Ok(len.saturating_add(1))
}

impl<V: Copy + Default + PartialEq, const LEAVES: usize> PartialEq for Tree<V, LEAVES> {
    fn eq(&self, other: &Self) -> bool {
        self.opens() == other.opens() && self.values() == other.values()
    }
}

impl<V: Copy + Default + Eq, const LEAVES: usize> Eq for Tree<V, LEAVES> {}

impl<V: Copy + Default + Eq + hash::Hash, const LEAVES: usize> hash::Hash for Tree<V, LEAVES> {
    fn hash<H: hash::Hasher>(&self, state: &mut H) {
        self.opens().hash(state);
        self.values().hash(state);
    }
}

/// Formats as nested pairs of leaf values: `((1, 0), 0)`.
impl<V, const LEAVES: usize> fmt::Debug for Tree<V, LEAVES>
where
    V: Copy + Default + PartialEq + fmt::Debug,
{
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut depths = Depths::<LEAVES>::new();
        for (leaf, (opens, value)) in self.leaves().enumerate() {
            if leaf > 0 {
                f.write_str(", ")?;
            }
            for _ in 0..opens {
                f.write_str("(")?;
            }
            write!(f, "{value:?}")?;
            // Close one parenthesis for each level that the walk goes up after this leaf.
            let depth = depths.next(opens);
            for _ in depths.next_subtree()..depth {
                f.write_str(")")?;
            }
        }
        Ok(())
    }
}

#[cfg(feature = "defmt")]
impl<V, const LEAVES: usize> defmt::Format for Tree<V, LEAVES>
where
    V: Copy + Default + PartialEq + fmt::Debug,
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "{}", defmt::Debug2Format(self));
    }
}

/// Builds a tree from untrusted input, and validates each leaf.
pub(super) struct Decoder<V, const LEAVES: usize> {
    tree: Tree<V, LEAVES>,
    /// The number of subtrees still to be read.
    pending: usize,
}

impl<V: Copy + Default + PartialEq, const LEAVES: usize> Decoder<V, LEAVES> {
    pub(super) fn new() -> Self {
        Self {
            tree: Tree::empty(),
            pending: 1,
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.pending == 0
    }

    /// Appends a leaf. Fails if the tree is complete, would not fit, or would not be in normal
    /// form.
    pub(super) fn push(&mut self, opens: u8, value: V) -> Result<(), DecodeError> {
        // The leaf completes one pending subtree, and each node that it opens adds a right child.
        let pending = self.pending.checked_sub(1).ok_or(DecodeError::TooLong)?;
        let pending = pending.saturating_add(usize::from(opens));
        let len = self.tree.len.saturating_add(1);
        // Each pending subtree needs at least one more leaf.
        if len.saturating_add(pending) > LEAVES {
            return Err(DecodeError::Capacity);
        }

        self.tree
            .push(opens, value)
            .map_err(|Full| DecodeError::Capacity)?;
        // If the leaf collapsed with its sibling, the input was not in normal form.
        if self.tree.len != len {
            return Err(DecodeError::NotCanonical);
        }
        self.pending = pending;
        Ok(())
    }

    /// Returns the tree, or fails if the input ended before it was complete.
    pub(super) fn finish(self) -> Result<Tree<V, LEAVES>, DecodeError> {
        if self.is_complete() {
            Ok(self.tree)
        } else {
            Err(DecodeError::TooShort)
        }
    }
}
