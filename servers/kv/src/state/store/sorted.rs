//! A sorted map with access by rank, whose copies share their memory. Lists, sets, sorted sets,
//! streams and large hashes keep their items in it. An *item* is a key with its value, and its
//! *rank* is its position in the order, from 0.
//!
//! A value that changes during a snapshot or in a script is copied first, and it may hold millions
//! of items. So this is a copy-on-write B+ tree: a copy takes one pointer, and a change copies only
//! the path to its leaf. Each subtree knows its length, so access by rank is logarithmic too. With
//! `()` for keys it is a plain sequence.
//!
//! The shape of the tree depends on its history and differs between replicas, so no result may
//! depend on it.

mod node;
#[cfg(test)]
mod tests;

use core::borrow::Borrow;
use core::cmp::Ordering;
use core::ops::Range;

use super::footprint::Footprint;
use super::table::discard;
use node::{ByKey, ByRank, Seek, Subtree};

/// The most items that are freed on the calling thread. More would stall it, and are passed to
/// `discard`, which frees them on another thread.
const INLINE_FREE_MAX: usize = 32 * 1024;

/// A type that can be a key or a value of the map.
pub(crate) trait Item: Footprint + Clone + Send + Sync + 'static {}

impl<T: Footprint + Clone + Send + Sync + 'static> Item for T {}

/// A sorted map with access by rank, which is cloned in constant time.
#[derive(Clone, Debug)]
pub(crate) struct Sorted<K: Item, V: Item> {
    /// `None` if the map is empty.
    root: Option<Subtree<K, V>>,
}

impl<K: Item, V: Item> Footprint for Sorted<K, V> {
    fn footprint(&self) -> usize {
        self.root.as_ref().map_or(0, |root| root.footprint)
    }
}

impl<K: Item + Ord, V: Item> Sorted<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.root.as_ref().map_or(0, |root| root.len)
    }

    pub(crate) fn first(&self) -> Option<&(K, V)> {
        self.nth(0)
    }

    pub(crate) fn last(&self) -> Option<&(K, V)> {
        self.nth(self.len().checked_sub(1)?)
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        Some(&self.search(|other| other.borrow().cmp(key))?.1)
    }

    /// Finds an item by a comparator, as `binary_search_by` does: `compare` gets a key of the map,
    /// and returns how it compares with the sought key.
    pub(crate) fn search(&self, compare: impl Fn(&K) -> Ordering) -> Option<&(K, V)> {
        let (items, position) = self.root.as_ref()?.leaf(ByKey(compare));
        items.get(position.ok()?)
    }

    /// The item at the zero-based `rank`.
    pub(crate) fn nth(&self, rank: usize) -> Option<&(K, V)> {
        let (items, position) = self.root.as_ref()?.leaf(ByRank(rank));
        items.get(position.ok()?)
    }

    pub(crate) fn iter(&self) -> Iter<'_, K, V> {
        self.range(0..self.len())
    }

    /// The items with these ranks, as far as they exist.
    pub(crate) fn range(&self, ranks: Range<usize>) -> Iter<'_, K, V> {
        Iter {
            root: self.root.as_ref(),
            ranks: ranks.start..ranks.end.min(self.len()),
            front: &[],
            back: &[],
        }
    }

    /// The items from a key on, ascending.
    pub(crate) fn up_from(&self, key: K) -> impl Iterator<Item = &(K, V)> {
        self.range(self.partition_point(|other| *other < key)..self.len())
    }

    /// The items from a key on, descending.
    pub(crate) fn down_from(&self, key: K) -> impl Iterator<Item = &(K, V)> {
        self.range(0..self.partition_point(|other| *other <= key))
            .rev()
    }

    /// The number of keys that are less than `key`, capped at `max`.
    pub(crate) fn rank(&self, key: &K, max: usize) -> usize {
        self.partition_point(|other| other < key).min(max)
    }

    /// How many keys satisfy a predicate, which must hold for a prefix of the keys.
    pub(crate) fn partition_point(&self, is_before: impl Fn(&K) -> bool) -> usize {
        self.root
            .as_ref()
            .map_or(0, |root| root.partition_point(is_before))
    }

    /// Inserts an item, and returns the key's previous value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        let sought = key.clone();
        self.put(ByKey(|other: &K| other.cmp(&sought)), (key, value))
    }

    /// Inserts an item at `rank`, or at the end if there are fewer items. The caller must keep the
    /// keys in order.
    pub(crate) fn insert_at(&mut self, rank: usize, key: K, value: V) {
        self.put(ByRank(rank), (key, value));
    }

    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        Some(self.remove_by(|other| other.borrow().cmp(key))?.1)
    }

    /// Removes the item that [`search`](Self::search) finds.
    pub(crate) fn remove_by(&mut self, compare: impl Fn(&K) -> Ordering) -> Option<(K, V)> {
        self.take(ByKey(compare))
    }

    pub(crate) fn remove_at(&mut self, rank: usize) -> Option<(K, V)> {
        self.take(ByRank(rank))
    }

    /// Removes the items with these ranks, in logarithmic time however many they are.
    pub(crate) fn remove_range(&mut self, ranks: Range<usize>) {
        let ranks = ranks.start..ranks.end.min(self.len());
        let Some(root) = self.root.as_mut().filter(|_| !ranks.is_empty()) else {
            return;
        };

        let count = ranks.len();
        let mut removed = Vec::new();
        root.remove_range(ranks, &mut removed);
        self.shrink_root();
        if count > INLINE_FREE_MAX {
            discard(removed);
        }
    }

    /// Removes the items with these ranks in one pass. The ranks must ascend and exist.
    pub(crate) fn remove_each(&mut self, ranks: &[usize]) {
        if let Some(root) = self.root.as_mut().filter(|_| !ranks.is_empty()) {
            root.remove_each(ranks, 0);
            self.shrink_root();
        }
    }

    /// Inserts an item at the position that `seek` finds, and returns the value that it replaced.
    fn put(&mut self, seek: impl Seek<K, V>, item: (K, V)) -> Option<V> {
        let Some(root) = &mut self.root else {
            self.root = Some(Subtree::single(item));
            return None;
        };

        let replaced = root.insert(seek, item);

        // The tree grows in height only here, at the root.
        if let Some(upper) = root.split() {
            self.root = self.root.take().map(|lower| Subtree::pair(lower, upper));
        }
        replaced.map(|(_, value)| value)
    }

    /// Removes and returns the item that `seek` finds.
    fn take(&mut self, seek: impl Seek<K, V>) -> Option<(K, V)> {
        let item = self.root.as_mut()?.remove(seek)?;
        self.shrink_root();
        Some(item)
    }

    /// After a removal, drops an empty root, and replaces a root that has a single child by that
    /// child.
    fn shrink_root(&mut self) {
        self.root.take_if(|root| root.len == 0);
        while let Some(child) = self.root.as_ref().and_then(Subtree::only_child) {
            self.root = Some(child.clone());
        }
    }
}

/// Iterates over a range of ranks. It descends from the root once for each leaf, and so needs no
/// stack.
#[derive(Clone)]
pub(crate) struct Iter<'a, K, V> {
    root: Option<&'a Subtree<K, V>>,
    /// The ranks that have not been yielded yet.
    ranks: Range<usize>,
    /// The remaining items of the current leaf at each end.
    front: &'a [(K, V)],
    back: &'a [(K, V)],
}

impl<'a, K: Item, V: Item> Iterator for Iter<'a, K, V> {
    type Item = &'a (K, V);

    fn next(&mut self) -> Option<Self::Item> {
        let rank = self.ranks.next()?;
        if self.front.is_empty() {
            let (items, position) = self.root?.leaf(ByRank(rank));
            self.front = &items[position.ok()?..];
        }
        self.front.split_off_first()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.ranks.size_hint()
    }
}

impl<K: Item, V: Item> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let rank = self.ranks.next_back()?;
        if self.back.is_empty() {
            let (items, position) = self.root?.leaf(ByRank(rank));
            self.back = &items[..=position.ok()?];
        }
        self.back.split_off_last()
    }
}

impl<K: Item, V: Item> ExactSizeIterator for Iter<'_, K, V> {}

impl<K: Item, V: Item> Default for Sorted<K, V> {
    fn default() -> Self {
        Self { root: None }
    }
}

impl<K: Item, V: Item> Drop for Sorted<K, V> {
    fn drop(&mut self) {
        // Free a large tree on another thread. Nodes that a copy shares are not freed now, so only
        // the others count.
        let is_large = |root: &mut Subtree<K, V>| {
            root.len > INLINE_FREE_MAX && root.spend_on_unshared(INLINE_FREE_MAX).is_none()
        };
        if let Some(root) = self.root.take_if(is_large) {
            discard(root);
        }
    }
}

impl<K: Item + Ord, V: Item + PartialEq> PartialEq for Sorted<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}
