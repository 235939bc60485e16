//! A Merkle tree of fixed depth, kept up to date at each write `[Merkle87]`, `[DeCandia07 §4.7]`.
//!
//! # Deviations
//!
//! A node is the sum of its children and not a hash of them. So a write changes one path without
//! reading any other key, and the tree is a [`Store`] of its leaves that a session compares like
//! any other. Unlike a cryptographic Merkle tree, it offers no proofs to a peer that distrusts it.

use core::convert::Infallible;
use core::ops::RangeInclusive;

use super::{Store, Summary};

/// A Merkle tree: summaries of a store in `LEAVES` buckets, a power of two. About `24 * LEAVES`
/// bytes.
///
/// Use it if the store is not sorted, or too slow to be read at every comparison. Each key has a
/// *position* of 64 bits, usually its hash, whose highest bits choose the leaf. A
/// [`Session`](super::Session) with `KEY` = 8 over two trees of the same size reports the leaves
/// that differ, without reading the stores. Then send the keys of those
/// [`positions`](Self::positions), or compare them in a second session. A leaf does not tell which
/// of its keys differs.
///
/// ```
/// use replication_core::reconcile::{Range, Session, Step, Tree, answer, digest};
/// use replication_core::{Duration, Instant};
///
/// let mut here = Tree::<64>::weighted();
/// here.insert(digest(b"apple"), b"apple", 1);
/// let mut there = here.clone();
/// there.insert(digest(b"plum"), b"plum", 1);
///
/// let mut session = Session::<8, 16>::new(Range::ALL, 7, Duration::from_millis(200));
/// let (mut question, mut reply, mut leaves) = ([0; 64], [0; 64], Vec::new());
/// while let Some(step) = session.poll_step(Instant::ZERO, &here, &mut question)? {
///     match step {
///         Step::Ask(frame) => session.handle_frame(answer::<8, _>(&there, frame, &mut reply)?)?,
///         Step::Differs(leaf, _) => leaves.push(Tree::<64>::positions(&leaf)),
///     }
/// }
/// assert!(leaves.len() == 1 && leaves[0].contains(&digest(b"plum")));
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias = "MerkleTree")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Tree<const LEAVES: usize> {
    /// The digest of each leaf; zero if it has no keys.
    leaves: [u64; LEAVES],
    /// The summaries of the inner nodes, in heap order. Index 0 is unused, and the root is node 1.
    /// The children of node `n` are `2n` and `2n + 1`, and node `LEAVES + i` is leaf `i`.
    inner: [Summary; LEAVES],
}

impl<const LEAVES: usize> Tree<LEAVES> {
    /// The number of low bits of a position that do not choose the leaf.
    const SHIFT: u32 = {
        assert!(LEAVES >= 2 && LEAVES.is_power_of_two(), "2, 4, 8, … leaves");
        64 - LEAVES.ilog2()
    };

    /// The tree of an empty store, for any keys and digests. `default` is the same.
    #[must_use]
    pub const fn weighted() -> Self {
        // Using the constant checks `LEAVES` at compile time.
        let _: u32 = Self::SHIFT;
        Self {
            leaves: [0; LEAVES],
            inner: [Summary::EMPTY; LEAVES],
        }
    }

    /// Adds a key with this digest. When a value changes, [`remove`](Self::remove) the old digest
    /// too.
    pub fn insert(&mut self, position: u64, key: &[u8], digest: u64) {
        self.add(position, Self::amount(key, digest));
    }

    /// Removes a key that was inserted with this position and digest.
    pub fn remove(&mut self, position: u64, key: &[u8], digest: u64) {
        self.add(position, Self::amount(key, digest).wrapping_neg());
    }

    /// The summary of everything. Different stores have equal roots with a chance near 2^-64.
    #[must_use]
    pub fn root(&self) -> Summary {
        self.node(1)
    }

    /// The range of positions that belong to a leaf. `leaf` is the key that a session has reported.
    #[must_use]
    pub fn positions(leaf: &[u8]) -> RangeInclusive<u64> {
        let offset_mask = (1 << Self::SHIFT) - 1;
        (position(leaf) & !offset_mask)..=(position(leaf) | offset_mask)
    }

    /// The amount that a key adds to the digest of its leaf.
    ///
    /// It depends on both sums of the key's [`Summary`]. The first alone does not change if a key
    /// of up to 7 bytes and a small digest trade places.
    fn amount(key: &[u8], digest: u64) -> u64 {
        let Summary { sum, weighted } = Summary::of(key, digest);
        Summary::from_weight(sum, weighted).sum
    }

    /// Adds `amount` to the leaf of `position`, and updates the leaf's ancestors.
    fn add(&mut self, position: u64, amount: u64) {
        let index = Self::index(position);
        let old = self.node(LEAVES + index);
        if let Some(leaf) = self.leaves.get_mut(index) {
            *leaf = leaf.wrapping_add(amount);
        }

        let change = self.node(LEAVES + index).minus(old);
        let mut node = (LEAVES + index) / 2;
        while let Some(summary) = self.inner.get_mut(node).filter(|_| node > 0) {
            *summary = summary.plus(change);
            node /= 2;
        }
    }

    /// The summary of a node, numbered as in `inner`. A leaf's is computed from its digest.
    fn node(&self, node: usize) -> Summary {
        let summary = match node.checked_sub(LEAVES) {
            Some(index) => self
                .leaf(index)
                .map(|(key, digest)| Summary::of(&key, digest)),
            None => self.inner.get(node).copied(),
        };
        summary.unwrap_or(Summary::EMPTY)
    }

    /// A leaf as an item of a [`Store`], or `None` if the leaf is empty. Its key is its first
    /// position.
    fn leaf(&self, index: usize) -> Option<([u8; 8], u64)> {
        let digest = self.leaves.get(index).filter(|digest| **digest != 0)?;
        Some((((index as u64) << Self::SHIFT).to_be_bytes(), *digest))
    }

    /// The index of the leaf that contains `position`.
    fn index(position: u64) -> usize {
        usize::try_from(position >> Self::SHIFT).unwrap_or(0)
    }

    /// The number of leaves whose key sorts before `bound`.
    fn leaves_before(bound: &[u8]) -> usize {
        let first = position(bound);
        // The leaf that contains `bound` counts too, unless `bound` is at its very start.
        let is_past_leaf_key = bound.len() > 8 || first.trailing_zeros() < Self::SHIFT;
        Self::index(first) + usize::from(is_past_leaf_key)
    }

    /// The summary of the first `len` leaves: the sum of the left siblings on the path from leaf
    /// `len` to the root.
    fn prefix(&self, len: usize) -> Summary {
        if len >= LEAVES {
            return self.root();
        }
        let mut node = LEAVES + len;
        let mut summary = Summary::EMPTY;
        while node > 1 {
            if node % 2 == 1 {
                summary = summary.plus(self.node(node - 1));
            }
            node /= 2;
        }
        summary
    }
}

impl<const LEAVES: usize> Default for Tree<LEAVES> {
    fn default() -> Self {
        Self::weighted()
    }
}

impl<const LEAVES: usize> Store for &Tree<LEAVES> {
    type Error = Infallible;

    fn items(
        &mut self,
        from: &[u8],
    ) -> impl Iterator<Item = Result<(impl AsRef<[u8]>, u64), Infallible>> {
        let leaves = Tree::<LEAVES>::leaves_before(from)..LEAVES;
        leaves.filter_map(|index| self.leaf(index)).map(Ok)
    }

    fn summary(&mut self, from: &[u8], until: Option<&[u8]>) -> Option<Summary> {
        let first = Tree::<LEAVES>::leaves_before(from);
        let end = until.map_or(LEAVES, Tree::<LEAVES>::leaves_before);
        Some(self.prefix(end.max(first)).minus(self.prefix(first)))
    }
}

/// Reads a leaf's key, or a range bound, as a position: its first eight bytes, big-endian and
/// padded with zeros.
fn position(key: &[u8]) -> u64 {
    let mut bytes = [0; 8];
    for (target, byte) in bytes.iter_mut().zip(key) {
        *target = *byte;
    }
    u64::from_be_bytes(bytes)
}
