//! The nodes of the copy-on-write B+ tree behind `Sorted`. All leaves have the same depth, and
//! between calls no node is empty.
//!
//! A node's *width* is its number of items or children. An item's *rank* is its position in the
//! order, from 0. Each subtree records its number of items, so a descent can [`Seek`] by rank as
//! well as by key.
//!
//! A change reaches each node through `Arc::make_mut`, which copies the node if another tree shares
//! it.

use core::cmp::Ordering;
use core::ops::Range;
use std::sync::Arc;

use super::{Footprint, Item};

/// The most items of a leaf, and the most children of a branch. It is small in unit tests, so that
/// few items make a deep tree.
pub(super) const WIDTH_MAX: usize = if cfg!(test) { 8 } else { 48 };
/// A narrower node is merged with a neighbour.
const WIDTH_MIN: usize = WIDTH_MAX / 4;
/// A leaf grows by this many items at a time. Doubling would leave a third of the memory unused.
const GROWTH_MAX: usize = 8;

/// A node, with the summary that its parent needs to choose a child without loading it.
#[derive(Clone, Debug)]
pub(super) struct Subtree<K, V> {
    /// The smallest key in the subtree.
    least: K,
    /// The number of items in the subtree.
    pub(super) len: usize,
    /// The memory that the items take, as `--max-memory` counts it.
    pub(super) footprint: usize,
    node: Arc<Node<K, V>>,
}

#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Branch(Vec<Subtree<K, V>>),
}

/// `Ok` with the index of an item in its leaf, or `Err` with the index at which it would be
/// inserted.
type Position = Result<usize, usize>;

/// Guides a descent from the root to an item, by key or by rank.
pub(super) trait Seek<K, V> {
    /// Whether an insertion replaces the item that it finds, instead of going in front of it.
    const REPLACES: bool;

    /// The index of the child to descend into. The children have `len` items in total.
    fn child(&mut self, children: &[Subtree<K, V>], len: usize) -> usize;

    /// Locates the item in the leaf where the descent has ended.
    fn position(&self, items: &[(K, V)]) -> Position;
}

/// Seeks with a function that compares a key of the tree with the sought key.
pub(super) struct ByKey<F>(pub(super) F);

impl<K, V, F: Fn(&K) -> Ordering> Seek<K, V> for ByKey<F> {
    const REPLACES: bool = true;

    fn child(&mut self, children: &[Subtree<K, V>], _: usize) -> usize {
        // The first child also covers all keys below its smallest one.
        prefix_len(&children[1..], |child| self.0(&child.least).is_le())
    }

    fn position(&self, items: &[(K, V)]) -> Position {
        let index = prefix_len(items, |(key, _)| self.0(key).is_lt());
        match items.get(index) {
            Some((key, _)) if self.0(key).is_eq() => Ok(index),
            _ => Err(index),
        }
    }
}

/// Like `partition_point`, but with a linear search in strides. A binary search waits for one cache
/// miss after another, whereas the CPU can load these strides all at once.
fn prefix_len<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    const STRIDE: usize = 6;
    let strides = items.as_chunks::<STRIDE>().0.iter();
    let start = STRIDE * strides.take_while(|[.., last]| is_before(last)).count();
    let rest = items[start..].iter();
    start + rest.take_while(|item| is_before(item)).count()
}

/// Seeks by rank. During the descent, the rank is relative to the current subtree.
pub(super) struct ByRank(pub(super) usize);

impl<K, V> Seek<K, V> for ByRank {
    const REPLACES: bool = false;

    fn child(&mut self, children: &[Subtree<K, V>], len: usize) -> usize {
        // Queues work at the ends, so try the last child before counting from the first. It also
        // takes any rank beyond the end.
        let last = children.len() - 1;
        if let Some(rank) = self.0.checked_sub(len - children[last].len) {
            self.0 = rank;
            return last;
        }

        let mut index = 0;
        while let Some(rank) = self.0.checked_sub(children[index].len) {
            self.0 = rank;
            index += 1;
        }
        index
    }

    fn position(&self, items: &[(K, V)]) -> Position {
        items.get(self.0).map(|_| self.0).ok_or(items.len())
    }
}

impl<K: Item, V: Item> Node<K, V> {
    fn width(&self) -> usize {
        match self {
            Self::Leaf(items) => items.len(),
            Self::Branch(children) => children.len(),
        }
    }

    /// The smallest key in the node, which must not be empty.
    fn least(&self) -> &K {
        match self {
            Self::Leaf(items) => &items[0].0,
            Self::Branch(children) => &children[0].least,
        }
    }
}

impl<K: Item, V: Item> Subtree<K, V> {
    /// A leaf with one item: the root of a new tree.
    pub(super) fn single(item: (K, V)) -> Self {
        Self::new(Node::Leaf(vec![item]))
    }

    /// A branch over the two halves of a root that was split.
    pub(super) fn pair(lower: Self, upper: Self) -> Self {
        Self::new(Node::Branch(vec![lower, upper]))
    }

    fn new(node: Node<K, V>) -> Self {
        let (len, footprint) = match &node {
            Node::Leaf(items) => (items.len(), items.iter().map(Footprint::footprint).sum()),
            Node::Branch(children) => (
                children.iter().map(|child| child.len).sum(),
                children.iter().map(|child| child.footprint).sum(),
            ),
        };
        Self {
            least: node.least().clone(),
            len,
            footprint,
            node: Arc::new(node),
        }
    }

    pub(super) fn only_child(&self) -> Option<&Self> {
        match &*self.node {
            Node::Branch(children) if children.len() == 1 => children.first(),
            Node::Branch(_) | Node::Leaf(_) => None,
        }
    }

    /// The items of the leaf that `seek` leads to, and the position in them.
    pub(super) fn leaf(&self, mut seek: impl Seek<K, V>) -> (&[(K, V)], Position) {
        match &*self.node {
            Node::Leaf(items) => (items, seek.position(items)),
            Node::Branch(children) => children[seek.child(children, self.len)].leaf(seek),
        }
    }

    /// The number of keys that satisfy `is_before`, which must hold for a prefix of them.
    pub(super) fn partition_point(&self, is_before: impl Fn(&K) -> bool) -> usize {
        match &*self.node {
            Node::Leaf(items) => prefix_len(items, |(key, _)| is_before(key)),
            Node::Branch(children) => {
                let index = prefix_len(&children[1..], |child| is_before(&child.least));
                let before: usize = children[..index].iter().map(|child| child.len).sum();
                before + children[index].partition_point(is_before)
            }
        }
    }

    /// Counts the items that no other tree shares, and that dropping this subtree would free.
    /// Returns `allowance` minus their number, or `None` as soon as they exceed it.
    pub(super) fn spend_on_unshared(&self, allowance: usize) -> Option<usize> {
        match &*self.node {
            _ if Arc::strong_count(&self.node) > 1 => Some(allowance),
            Node::Leaf(items) => allowance.checked_sub(items.len()),
            Node::Branch(children) => children
                .iter()
                .try_fold(allowance, |left, child| child.spend_on_unshared(left)),
        }
    }

    /// Inserts an item, and returns the one that it replaced. The node may become too wide, so the
    /// caller has to [`split`](Self::split) it.
    pub(super) fn insert<S: Seek<K, V>>(&mut self, mut seek: S, item: (K, V)) -> Option<(K, V)> {
        self.footprint += item.footprint();
        let (index, replaced) = match Arc::make_mut(&mut self.node) {
            Node::Leaf(items) => match seek.position(items) {
                Ok(index) if S::REPLACES => {
                    (index, Some(core::mem::replace(&mut items[index], item)))
                }
                Ok(index) | Err(index) => {
                    if items.len() == items.capacity() {
                        items.reserve_exact(items.len().min(GROWTH_MAX));
                    }
                    items.insert(index, item);
                    (index, None)
                }
            },
            Node::Branch(children) => {
                let index = seek.child(children, self.len);
                let replaced = children[index].insert(seek, item);
                split_child(children, index);
                (index, replaced)
            }
        };

        match &replaced {
            Some(item) => self.footprint -= item.footprint(),
            None => self.len += 1,
        }
        self.refresh_least(index);
        replaced
    }

    /// Splits off and returns the upper half of the node, if it is too wide.
    pub(super) fn split(&mut self) -> Option<Self> {
        fn upper_half<T>(all: &mut Vec<T>) -> Vec<T> {
            let upper = all.split_off(all.len().div_ceil(2));
            all.shrink_to_fit();
            upper
        }

        if self.node.width() <= WIDTH_MAX {
            return None;
        }

        let upper = Self::new(match Arc::make_mut(&mut self.node) {
            Node::Leaf(items) => Node::Leaf(upper_half(items)),
            Node::Branch(children) => Node::Branch(upper_half(children)),
        });
        self.len -= upper.len;
        self.footprint -= upper.footprint;
        Some(upper)
    }

    /// Removes and returns the item that `seek` finds. The node may become too narrow or empty, so
    /// the caller has to rebalance it.
    pub(super) fn remove(&mut self, mut seek: impl Seek<K, V>) -> Option<(K, V)> {
        let (index, item) = match Arc::make_mut(&mut self.node) {
            Node::Leaf(items) => {
                let index = seek.position(items).ok()?;
                let item = items.remove(index);
                release_spare_capacity(items);
                (index, item)
            }
            Node::Branch(children) => {
                let index = seek.child(children, self.len);
                let item = children[index].remove(seek)?;
                rebalance(children, index);
                (index, item)
            }
        };

        self.len -= 1;
        self.footprint -= item.footprint();
        self.refresh_least(index);
        Some(item)
    }

    /// Removes a non-empty range of ranks. Subtrees that lie wholly inside it are moved to
    /// `removed` without being visited.
    pub(super) fn remove_range(&mut self, ranks: Range<usize>, removed: &mut Vec<Self>) {
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(items) => {
                let drained = items.drain(ranks.clone());
                self.footprint -= drained.map(|item| item.footprint()).sum::<usize>();
                release_spare_capacity(items);
            }
            Node::Branch(children) => {
                let mut seek = ByRank(ranks.start);
                let first = seek.child(children, self.len);
                let mut index = first;
                // The rank, within the current child, at which the removal starts.
                let mut start = seek.0;
                let mut left = ranks.len();
                while left > 0 {
                    let child = &mut children[index];
                    let count = left.min(child.len - start);
                    self.footprint -= child.footprint;
                    if count == child.len {
                        removed.push(children.remove(index));
                    } else {
                        child.remove_range(start..start + count, removed);
                        self.footprint += child.footprint;
                        index += 1;
                    }
                    start = 0;
                    left -= count;
                }

                // At most two children were cut. Go backwards, because a merge shifts later ones.
                for cut in (first..index).rev() {
                    rebalance(children, cut);
                }
            }
        }

        self.len -= ranks.len();
        self.refresh_least(ranks.start);
    }

    /// Removes the items with these ascending ranks. `start` is the rank of this subtree's first
    /// item.
    pub(super) fn remove_each(&mut self, ranks: &[usize], mut start: usize) {
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(items) => {
                let mut wanted = ranks.iter().copied().peekable();
                let mut item_ranks = start..;
                let drained = items.extract_if(.., |_| {
                    wanted
                        .next_if(|next| Some(*next) == item_ranks.next())
                        .is_some()
                });
                self.footprint -= drained.map(|item| item.footprint()).sum::<usize>();
                release_spare_capacity(items);
            }
            Node::Branch(children) => {
                // Pass each child the ranks that fall within it, and drop the children that become
                // empty.
                let mut rest = ranks;
                children.retain_mut(|child| {
                    let end = start + child.len;
                    let (own, later) = rest.split_at(rest.partition_point(|rank| *rank < end));
                    if !own.is_empty() {
                        self.footprint -= child.footprint;
                        child.remove_each(own, start);
                        self.footprint += child.footprint;
                    }
                    start = end;
                    rest = later;
                    child.len > 0
                });

                for index in (0..children.len()).rev() {
                    rebalance(children, index);
                }
            }
        }

        self.len -= ranks.len();
        self.refresh_least(0);
    }

    /// Updates the smallest key after a change at `index`. Only a change at 0 can affect it.
    fn refresh_least(&mut self, index: usize) {
        if index == 0 && self.len > 0 {
            self.least = self.node.least().clone();
        }
    }

    /// Merges the next sibling into this node, which may become too wide.
    fn append(&mut self, upper: Self) {
        self.len += upper.len;
        self.footprint += upper.footprint;
        match (
            Arc::make_mut(&mut self.node),
            Arc::unwrap_or_clone(upper.node),
        ) {
            (Node::Leaf(items), Node::Leaf(more)) => {
                items.reserve_exact(more.len());
                items.extend(more);
            }
            (Node::Branch(children), Node::Branch(more)) => children.extend(more),
            _ => unreachable!("all leaves have the same depth"),
        }
    }
}

fn release_spare_capacity<T>(items: &mut Vec<T>) {
    if items.capacity() - items.len() > 2 * GROWTH_MAX {
        items.shrink_to_fit();
    }
}

/// Splits the child at `index` in two if it is too wide.
fn split_child<K: Item, V: Item>(children: &mut Vec<Subtree<K, V>>, index: usize) {
    if let Some(upper) = children[index].split() {
        children.insert(index + 1, upper);
    }
}

/// Drops an empty child, or merges a narrow one with a neighbour. If the result is too wide, it is
/// split evenly.
fn rebalance<K: Item, V: Item>(children: &mut Vec<Subtree<K, V>>, index: usize) {
    if children[index].len == 0 {
        children.remove(index);
    } else if children[index].node.width() < WIDTH_MIN && children.len() > 1 {
        let lower = index.saturating_sub(1);
        let upper = children.remove(lower + 1);
        children[lower].append(upper);
        split_child(children, lower);
    }
}
