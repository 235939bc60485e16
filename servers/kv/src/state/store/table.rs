//! The keys and their values, which can be frozen while they are being saved.
//!
//! Saving a large map takes seconds, in which writes go on. Copying it first would stop the node and
//! double its memory. Instead the map is split: a base that does not change, shared with whoever saves it,
//! and a delta in front of it that takes the changes. When the saving is done the delta is merged into
//! the base. Memory: what changed meanwhile; time of the merge: in proportion to that.

use std::sync::Arc;
use std::thread;

use super::entry::Entry;
use super::parts::{Key, Parts};

/// Frees memory on another thread: a million keys take longer than a leader may be silent.
pub(super) fn discard<T: Send + 'static>(value: T) {
    // Without a thread it is freed here all the same.
    let _ = thread::Builder::new()
        .name("free".into())
        .spawn(move || drop(value));
}

/// A map with the keys that a base has and a delta in front of it changes.
#[derive(Clone, Debug)]
pub(super) struct Table(State);

#[derive(Clone, Debug)]
enum State {
    Whole(Parts),
    Split {
        base: Arc<Parts>,
        /// What was changed, and what was removed, as far as the base has it.
        delta: Parts,
        /// Everything in the base was removed.
        is_base_hidden: bool,
        len: usize,
    },
}

impl Default for Table {
    fn default() -> Self {
        Self::new(Parts::default())
    }
}

impl Table {
    pub(super) fn new(entries: Parts) -> Self {
        Self(State::Whole(entries))
    }

    pub(super) fn len(&self) -> usize {
        match &self.0 {
            State::Whole(entries) => entries.len(),
            State::Split { len, .. } => *len,
        }
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<&Entry> {
        let key = Key::new(key);
        match &self.0 {
            State::Whole(entries) => entries.get(key),
            State::Split {
                base,
                delta,
                is_base_hidden,
                ..
            } => match delta.get(key) {
                Some(changed) => Some(changed).filter(|entry| !entry.is_removed()),
                None if *is_base_hidden => None,
                None => base.get(key),
            },
        }
    }

    /// Looks at the entries of some keys before they are needed.
    pub(super) fn fetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        match &self.0 {
            State::Whole(entries) => entries.fetch(keys),
            // What is in front of it is small, or will be merged soon.
            State::Split { base, .. } => base.fetch(keys),
        }
    }

    /// Gives the entry of a key to `change`, if there is one; says whether there is.
    pub(super) fn change(&mut self, key: &[u8], change: impl FnOnce(&mut Entry)) -> bool {
        let key = Key::new(key);
        match &mut self.0 {
            State::Whole(entries) => match entries.get_mut(key) {
                Some(entry) => change(entry),
                None => return false,
            },
            State::Split {
                base,
                delta,
                is_base_hidden,
                ..
            } => match delta.get_mut(key) {
                Some(entry) if entry.is_removed() => return false,
                Some(entry) => change(entry),
                None => {
                    let Some(entry) = base.get(key).filter(|_| !*is_base_hidden) else {
                        return false;
                    };
                    let mut entry = entry.clone();
                    change(&mut entry);
                    delta.insert(entry);
                }
            },
        }
        true
    }

    /// Adds a key that is not there.
    pub(super) fn insert(&mut self, entry: Entry) {
        match &mut self.0 {
            State::Whole(entries) => entries.insert(entry),
            State::Split { delta, len, .. } => {
                delta.insert(entry);
                *len += 1;
            }
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let key = Key::new(key);
        match &mut self.0 {
            State::Whole(entries) => entries.remove(key),
            State::Split {
                base,
                delta,
                is_base_hidden,
                len,
            } => {
                let in_base = base.get(key).filter(|_| !*is_base_hidden);
                let removed = match delta.remove(key) {
                    Some(changed) => Some(changed).filter(|entry| !entry.is_removed()),
                    None => in_base.cloned(),
                };
                if in_base.is_some() {
                    delta.insert(Entry::removed(key.bytes));
                }
                *len -= usize::from(removed.is_some());
                removed
            }
        }
    }

    pub(super) fn clear(&mut self) {
        match &mut self.0 {
            State::Whole(entries) => discard(core::mem::take(entries)),
            State::Split {
                delta,
                is_base_hidden,
                len,
                ..
            } => {
                discard(core::mem::take(delta));
                (*is_base_hidden, *len) = (true, 0);
            }
        }
    }

    /// Shows what lies in some parts, from `part` on, until that were `count` entries. Returns where to go on, 0 after the last
    /// part.
    pub(super) fn scan<'a>(
        &'a self,
        mut part: usize,
        count: usize,
        mut show: impl FnMut(&'a Entry),
    ) -> usize {
        let mut shown = 0;
        while Parts::has(part) && shown < count {
            for entry in self.part(part) {
                show(entry);
                shown += 1;
            }
            part += 1;
        }
        if Parts::has(part) { part } else { 0 }
    }

    /// What lies in one part.
    fn part(&self, part: usize) -> impl Iterator<Item = &Entry> {
        let (whole, split) = match &self.0 {
            State::Whole(entries) => (Some(entries), None),
            State::Split {
                base,
                delta,
                is_base_hidden,
                ..
            } => (None, Some((base, delta, *is_base_hidden))),
        };
        let split = split.into_iter().flat_map(move |(base, delta, is_hidden)| {
            let is_kept =
                move |entry: &&Entry| !is_hidden && delta.get(Key::new(entry.key())).is_none();
            let changed = delta.part(part).filter(|entry| !entry.is_removed());
            base.part(part).filter(is_kept).chain(changed)
        });
        let whole = whole
            .into_iter()
            .flat_map(move |entries| entries.part(part));
        whole.chain(split)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        let parts = (0..).take_while(|part| Parts::has(*part));
        parts.flat_map(|part| self.part(part))
    }

    /// Lets changes leave what is there now alone, and shares that. Nothing is copied unless it was frozen
    /// already.
    pub(super) fn freeze(&mut self) -> Arc<Parts> {
        self.thaw();
        let entries = match &mut self.0 {
            State::Whole(entries) => core::mem::take(entries),
            State::Split { .. } => return Arc::default(),
        };
        let base = Arc::new(entries);
        self.0 = State::Split {
            len: base.len(),
            delta: Parts::default(),
            is_base_hidden: false,
            base: Arc::clone(&base),
        };
        base
    }

    /// Merges the changes since [`Table::freeze`]. Copies everything if somebody still shares it.
    pub(super) fn thaw(&mut self) {
        let State::Split {
            base,
            delta,
            is_base_hidden,
            ..
        } = &mut self.0
        else {
            return;
        };
        let (base, delta) = (core::mem::take(base), core::mem::take(delta));
        let mut entries = match *is_base_hidden {
            true => {
                discard(base);
                Parts::default()
            }
            false => Arc::unwrap_or_clone(base),
        };
        for changed in delta {
            match changed.is_removed() {
                false => entries.insert(changed),
                true => drop(entries.remove(Key::new(changed.key()))),
            }
        }
        self.0 = State::Whole(entries);
    }
}

impl PartialEq for Table {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len()
            && self
                .iter()
                .all(|entry| other.find(entry.key()) == Some(entry))
    }
}

impl Eq for Table {}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    #[test]
    fn what_is_discarded_is_freed_elsewhere() {
        struct Noted(Sender<thread::ThreadId>);
        impl Drop for Noted {
            fn drop(&mut self) {
                self.0.send(thread::current().id()).unwrap();
            }
        }
        let (sender, freed) = channel();
        discard(Noted(sender));
        assert_ne!(freed.recv().unwrap(), thread::current().id());
    }
}
