//! A *section* of the table: the keys of one hash slot in a shard, or all keys of an unsharded map.
//! It is cloned in constant time, for a snapshot or to move the slot.
//!
//! Saving a large map takes seconds, during which writes continue. A deep copy would stall the node
//! and double its memory. Instead a copy shares the section's hash table, the *base*. While it
//! does, changes go to a second table, the *delta*, which lookups consult first. When the copy is
//! dropped, the delta is merged into the base in bounded steps. Only the entries that changed in
//! the meantime take extra memory.

use std::sync::Arc;

use super::entry::Entry;
use super::parts::{Key, Parts};

/// A copy-on-write hash table of entries.
#[derive(Clone, Debug, Default)]
pub(super) struct Section {
    /// The entries that copies of this section share.
    pub(super) base: Arc<Parts>,
    /// The changes that are not merged into the base yet, with a tombstone for each removal.
    delta: Option<Box<Parts>>,
    /// The number of keys. The `Table` keeps this and `bytes` up to date.
    pub(super) len: usize,
    /// The memory that the keys and their values take, as `--max-memory` counts it.
    pub(super) bytes: usize,
}

/// The layer that a write goes to: the base, or the delta while the base is shared.
enum Layer<'a> {
    Base(&'a mut Parts),
    Delta {
        base: &'a Parts,
        delta: &'a mut Parts,
    },
}

/// Applies one entry of a delta to the base.
fn merge(base: &mut Parts, changed: Entry) {
    if changed.is_tombstone() {
        base.remove(Key::new(changed.key()));
    } else {
        base.insert(changed);
    }
}

impl Section {
    /// An empty section whose hash table has `width` partitions (parts).
    pub(super) fn new(width: usize) -> Self {
        Self {
            base: Arc::new(Parts::new(width)),
            delta: None,
            len: 0,
            bytes: 0,
        }
    }

    /// Whether a copy still shares the base, which therefore must not change.
    pub(super) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.base) > 1
    }

    /// Whether the base has all changes, so that there is no delta.
    pub(super) fn is_merged(&self) -> bool {
        self.delta.is_none()
    }

    #[inline]
    pub(super) fn find(&self, key: &[u8]) -> Option<&Entry> {
        let key = Key::new(key);
        match self.delta.as_ref().and_then(|delta| delta.get(key)) {
            Some(changed) => Some(changed).filter(|entry| !entry.is_tombstone()),
            None => self.base.get(key),
        }
    }

    /// Returns the layer in which `key` is to be written, and creates the delta if it is needed.
    #[inline]
    fn layer_for(&mut self, key: &[u8]) -> Layer<'_> {
        if self.is_shared() {
            let base = &*self.base;
            let delta = self
                .delta
                .get_or_insert_with(|| Box::new(Parts::new(base.width())));
            return Layer::Delta { base, delta };
        }

        // Merge the key's entry in the delta first, or it would hide the write to the base.
        let base = Arc::make_mut(&mut self.base);
        if let Some(changed) = self
            .delta
            .as_mut()
            .and_then(|delta| delta.remove(Key::new(key)))
        {
            merge(base, changed);
        }
        Layer::Base(base)
    }

    /// Calls `change` on a key's entry and returns its result, or `None` if there is no entry. An
    /// entry in a shared base is copied to the delta first.
    pub(super) fn change<T>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Entry) -> T,
    ) -> Option<T> {
        let key = Key::new(key);
        match self.layer_for(key.bytes) {
            Layer::Base(base) => base.get_mut(key).map(change),
            Layer::Delta { base, delta } => match delta.get_mut(key) {
                Some(entry) => (!entry.is_tombstone()).then(|| change(entry)),
                None => {
                    let mut entry = base.get(key)?.clone();
                    let changed = change(&mut entry);
                    delta.insert(entry);
                    Some(changed)
                }
            },
        }
    }

    pub(super) fn insert(&mut self, entry: Entry) {
        let (Layer::Base(parts) | Layer::Delta { delta: parts, .. }) = self.layer_for(entry.key());
        parts.insert(entry);
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let key = Key::new(key);
        match self.layer_for(key.bytes) {
            Layer::Base(base) => base.remove(key),
            Layer::Delta { base, delta } => {
                let in_base = base.get(key);
                let removed = delta.remove(key).or_else(|| in_base.cloned());

                // The shared base cannot change, so a tombstone hides its entry.
                if in_base.is_some() {
                    delta.insert(Entry::tombstone(key.bytes));
                }
                removed.filter(|entry| !entry.is_tombstone())
            }
        }
    }

    /// Merges at most `count` changes of the delta into the base, and returns their number. A
    /// shared base is copied first.
    pub(super) fn merge(&mut self, count: usize) -> usize {
        let Some(delta) = &mut self.delta else {
            return 0;
        };

        let base = Arc::make_mut(&mut self.base);
        let len_before = delta.len();
        delta.drain(count, |changed| merge(base, changed));
        let merged = len_before - delta.len();

        self.delta.take_if(|delta| delta.len() == 0);
        merged
    }

    /// The number of parts. The base and the delta are split independently, so this is the larger
    /// of their widths.
    pub(super) fn width(&self) -> usize {
        self.delta
            .iter()
            .map(|delta| delta.width())
            .fold(self.base.width(), usize::max)
    }

    /// The entries of one part.
    pub(super) fn part(&self, part: usize) -> impl Iterator<Item = &Entry> {
        self.overlay(move |parts| parts.part(part, self.width()))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.overlay(Parts::iter)
    }

    /// The entries that `select` finds in either layer, without tombstones and without the entries
    /// of the base that the delta hides.
    fn overlay<'a, I: Iterator<Item = &'a Entry>>(
        &'a self,
        select: impl Fn(&'a Parts) -> I,
    ) -> impl Iterator<Item = &'a Entry> {
        let delta = self.delta.as_deref();
        let is_unchanged = move |entry: &&Entry| {
            delta.is_none_or(|delta| delta.get(Key::new(entry.key())).is_none())
        };
        let unchanged = select(&self.base).filter(is_unchanged);
        let changed = delta
            .into_iter()
            .flat_map(select)
            .filter(|entry| !entry.is_tombstone());
        unchanged.chain(changed)
    }

    pub(super) fn into_entries(mut self) -> impl Iterator<Item = Entry> {
        while self.merge(usize::MAX) > 0 {}
        Arc::unwrap_or_clone(self.base).into_entries()
    }
}
