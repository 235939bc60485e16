//! The binary tree behind ids and events: a piecewise constant function on the interval from 0 to
//! 1.
//!
//! Storing only the leaves avoids recursion and inner nodes, and gives each tree one
//! representation. The cost is that values are absolute, so small differences take as much memory
//! as large ones. The encoding stores differences and is compact.

use core::{fmt, hash};

use super::Full;
use super::walk::{Depths, overlay};
use crate::DecodeError;

/// A binary tree, stored as its leaves from left to right.
///
/// A leaf *opens* the inner nodes that lie between the previous leaf and itself in preorder. These
/// counts determine the shape: `((a, b), c)` is `2 a, 0 b, 0 c`, and `(a, (b, c))` is
/// `1 a, 1 b, 0 c`.
///
/// The tree is always in normal form, in which no node has two equal leaves as children. So equal
/// functions have equal trees.
#[derive(Clone)]
pub(super) struct Tree<V, const LEAVES: usize> {
    opens: [u8; LEAVES],
    values: [V; LEAVES],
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

    /// A change that makes sibling leaves equal breaks the normal form, and needs a rebuild of the
    /// tree.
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

    /// Adds a leaf on the right.
    #[inline]
    pub(super) fn push(&mut self, opens: u8, value: V) -> Result<(), Full> {
        self.len = push(&mut self.opens, &mut self.values, self.len, opens, value)?;
        Ok(())
    }

    /// Combines two trees pointwise with `value`.
    ///
    /// Equal leaves collapse only when the last of them is pushed, so the scratch space holds the
    /// leaves of both trees. Only the result has to fit in `LEAVES`.
    #[inline]
    pub(super) fn merge(&self, other: &Self, value: impl Fn(V, V) -> V) -> Result<Self, Full> {
        let mut opens = [[0; LEAVES]; 2];
        let mut values = [[V::default(); LEAVES]; 2];
        let mut len = 0;
        for (opened, (left, right)) in overlay(self.leaves(), other.leaves()) {
            let (opens, values) = (opens.as_flattened_mut(), values.as_flattened_mut());
            len = push(opens, values, len, opened, value(left, right))?;
        }
        if len > LEAVES {
            return Err(Full);
        }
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
    mut opened: u8,
    value: V,
) -> Result<usize, Full> {
    // A leaf that opens no node is a right child. If the previous leaf opened a node, it is the
    // left sibling. Equal siblings collapse into one leaf, which may be a right child in turn.
    while opened == 0
        && let Some(last) = len.checked_sub(1)
        && values.get(last) == Some(&value)
        && let Some(above) = opens.get(last).and_then(|before| before.checked_sub(1))
    {
        opened = above;
        len = last;
    }
    *opens.get_mut(len).ok_or(Full)? = opened;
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
            let depth = depths.next(opens);
            for _ in depths.here()..depth {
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
        let pending = self.pending.checked_sub(1).ok_or(DecodeError::TooLong)?;
        let pending = pending.saturating_add(usize::from(opens));
        let len = self.tree.len.saturating_add(1);
        if len.saturating_add(pending) > LEAVES {
            return Err(DecodeError::Capacity);
        }
        self.tree
            .push(opens, value)
            .map_err(|Full| DecodeError::Capacity)?;
        if self.tree.len != len {
            return Err(DecodeError::NotCanonical);
        }
        self.pending = pending;
        Ok(())
    }

    pub(super) fn finish(self) -> Result<Tree<V, LEAVES>, DecodeError> {
        if self.is_complete() {
            Ok(self.tree)
        } else {
            Err(DecodeError::TooShort)
        }
    }
}
