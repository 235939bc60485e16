//! The table of all keys and values of a store. It is divided into *sections*, which are
//! copy-on-write hash tables: one for each hash slot in a shard, or a single one otherwise.
//!
//! A slot can therefore be counted, copied, removed or installed in constant time, however many
//! keys it has.
//!
//! [`Table::freeze`] shares the sections with a snapshot. Writes then go to a *delta* on top of
//! each section, until [`Table::thaw`] merges it back. A section's hash table is itself partitioned
//! into *parts*, which are the units of a scan.

use std::thread;

use super::entry::Entry;
use super::footprint::Footprint;
use super::parts::{PARTS, Parts, SLOT_PARTS};
use super::section::Section;
use super::slot::{ALL_SLOTS, slot_of};

/// Drops a value on another thread. Freeing a million keys takes longer than a leader may go
/// without sending heartbeats.
pub(crate) fn discard<T: Send + 'static>(value: T) {
    #[cfg(test)]
    if crate::base::simulated::current().is_some() {
        return drop(value);
    }
    // If no thread can be spawned, the closure is dropped, which frees the value here.
    let _ = thread::Builder::new()
        .name("free".into())
        .spawn(move || drop(value));
}

/// The most entries that one call of `Table::thaw` merges.
const MERGED_MAX: usize = 1024;

/// All entries of a store. A clone shares their memory, and does not see later changes.
#[derive(Clone, Debug)]
pub(super) struct Table {
    /// Indexed by slot in a shard, where an unused slot may have no section.
    sections: Vec<Option<Section>>,
    /// The numbers of the sections that may have a delta to merge.
    unmerged: Vec<u16>,
    /// While a shard applies a change, the slot of all its keys, to avoid hashing them again.
    pub(super) known_slot: Option<u16>,
    /// The number of keys in all sections.
    len: usize,
    /// The sum of their footprints: their memory, as `--max-memory` counts it.
    bytes: usize,
}

impl Default for Table {
    fn default() -> Self {
        Self::new(vec![Some(Section::new(PARTS))])
    }
}

impl Table {
    fn new(sections: Vec<Option<Section>>) -> Self {
        Self {
            sections,
            unmerged: Vec::new(),
            known_slot: None,
            len: 0,
            bytes: 0,
        }
    }

    /// An empty table of a shard.
    pub(super) fn by_slot() -> Self {
        Self::new(vec![None; ALL_SLOTS.count()])
    }

    fn is_by_slot(&self) -> bool {
        self.sections.len() > 1
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The sum of the footprints of the entries.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The number of the section that a key belongs to.
    #[inline]
    pub(super) fn section_of(&self, key: &[u8]) -> u16 {
        debug_assert!(self.known_slot.is_none_or(|slot| slot == slot_of(key)));
        if self.is_by_slot() {
            self.known_slot.unwrap_or_else(|| slot_of(key))
        } else {
            0
        }
    }

    #[inline]
    pub(super) fn section(&self, number: u16) -> Option<&Section> {
        self.sections.get(usize::from(number))?.as_ref()
    }

    /// Replaces a whole section, and returns the previous one.
    pub(super) fn replace(&mut self, number: u16, new: Option<Section>) -> Option<Section> {
        let section = self.sections.get_mut(usize::from(number))?;
        if let Some(new) = &new {
            self.len += new.len;
            self.bytes += new.bytes;
            self.unmerged.extend((!new.is_merged()).then_some(number));
        }

        let old = core::mem::replace(section, new)?;
        self.len -= old.len;
        self.bytes -= old.bytes;
        Some(old)
    }

    pub(super) fn find(&self, key: &[u8]) -> Option<&Entry> {
        self.section(self.section_of(key))?.find(key)
    }

    /// Prefetches the entries of some keys into the CPU cache.
    pub(super) fn fetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        Parts::fetch(
            keys.filter_map(|key| Some((&*self.section(self.section_of(key))?.base, key))),
        );
    }

    /// Returns a section for writing, and creates it if it is missing.
    #[inline]
    fn section_for_write(&mut self, number: u16) -> &mut Section {
        let section = self.sections[usize::from(number)].get_or_insert_default();

        // The write is about to create a delta, which `thaw` has to merge later.
        if section.is_shared() && section.is_merged() {
            self.unmerged.push(number);
        }
        section
    }

    /// Calls `change` on a key's entry, and updates the footprints. Returns whether there is an
    /// entry.
    pub(super) fn change(&mut self, key: &[u8], change: impl FnOnce(&mut Entry)) -> bool {
        let section = self.section_for_write(self.section_of(key));
        let Some((before, after)) = section.change(key, |entry| {
            let before = entry.footprint();
            change(entry);
            (before, entry.footprint())
        }) else {
            return false;
        };

        section.bytes = section.bytes - before + after;
        self.bytes = self.bytes - before + after;
        true
    }

    /// Adds an entry. Its key must not be in the table, or it is counted twice.
    pub(super) fn insert(&mut self, entry: Entry) {
        let section = self.section_for_write(self.section_of(entry.key()));
        let bytes = entry.footprint();
        section.insert(entry);

        section.len += 1;
        section.bytes += bytes;
        self.len += 1;
        self.bytes += bytes;
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Entry> {
        let section = self.section_for_write(self.section_of(key));
        let removed = section.remove(key)?;
        let bytes = removed.footprint();

        section.len -= 1;
        section.bytes -= bytes;
        self.len -= 1;
        self.bytes -= bytes;
        Some(removed)
    }

    /// Whether no key was inserted twice into a newly built table. A duplicate is counted in the
    /// section's `len`, but replaces the first entry in its base.
    pub(super) fn is_distinct(&self) -> bool {
        self.sections
            .iter()
            .flatten()
            .all(|section| section.len == section.base.len())
    }

    pub(super) fn clear(&mut self) {
        let empty = if self.is_by_slot() {
            Self::by_slot()
        } else {
            Self::default()
        };
        discard(core::mem::replace(self, empty));
    }

    /// Visits whole parts from the cursor `start` on, until at least `count` entries were visited.
    /// Returns the next cursor, or 0 after the last part.
    pub(super) fn scan<'a>(
        &'a self,
        start: usize,
        count: usize,
        mut visit: impl FnMut(&'a Entry),
    ) -> usize {
        // A cursor is `origin + section * stride + part`. The cursors of a shard lie above those of
        // an unsharded map, so a scan that began before the map became a shard starts over.
        let (origin, stride) = if self.is_by_slot() {
            (PARTS, SLOT_PARTS)
        } else {
            (0, PARTS)
        };
        let start = start.saturating_sub(origin);
        let mut visited = 0;

        for (number, section) in self.sections.iter().enumerate().skip(start / stride) {
            let Some(section) = section.as_ref().filter(|section| section.len > 0) else {
                continue;
            };

            // This is 0 in all sections after the one that the cursor points into.
            let first = start
                .saturating_sub(number * stride)
                .min(section.width() - 1);
            for part in first..section.width() {
                if visited >= count {
                    return origin + number * stride + part;
                }
                visited += section.part(part).map(&mut visit).count();
            }
        }
        0
    }

    /// The entries of each part, with the parts in an order that two random numbers choose.
    pub(super) fn shuffled(
        &self,
        start: usize,
        stride: usize,
    ) -> impl Iterator<Item = impl Iterator<Item = &Entry>> {
        // An odd stride reaches every index of a power-of-two range, and does not favour the parts
        // that follow many empty ones.
        const { assert!(PARTS.is_power_of_two() && SLOT_PARTS.is_power_of_two()) };
        let order = move |len: usize| {
            (0..len).map(move |step| start.wrapping_add(step.wrapping_mul(stride | 1)) % len)
        };
        order(self.sections.len()).flat_map(move |number| {
            let section = self.sections[number].as_ref();
            order(section.map_or(1, Section::width)).map(move |part| {
                section
                    .into_iter()
                    .flat_map(move |section| section.part(part))
            })
        })
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.sections.iter().flatten().flat_map(Section::iter)
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = Entry> {
        self.sections
            .into_iter()
            .flatten()
            .flat_map(Section::into_entries)
    }

    /// A copy-on-write clone of the current contents. It first completes any pending merge.
    pub(super) fn freeze(&mut self) -> Self {
        while !self.thaw() {}
        self.clone()
    }

    /// Merges a bounded number of changes into the sections that no clone shares any more. Returns
    /// whether those sections are now fully merged.
    pub(super) fn thaw(&mut self) -> bool {
        let mut left = MERGED_MAX;

        // Backwards, so that `swap_remove` moves only sections that were already visited.
        for index in (0..self.unmerged.len()).rev() {
            if let Some(section) = &mut self.sections[usize::from(self.unmerged[index])] {
                if section.is_shared() {
                    continue;
                }
                left -= section.merge(left);
                if !section.is_merged() {
                    return false;
                }
            }
            self.unmerged.swap_remove(index);
        }
        true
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};

    use super::*;

    #[test]
    fn a_thaw_merges_in_bounded_steps_while_the_table_changes() {
        let mut table = Table::default();
        let mut model = Table::default();
        let keys = 3 * MERGED_MAX;
        let mut change = |table: &mut Table, stride: usize| {
            for number in (0..keys).step_by(stride) {
                let key = number.to_le_bytes();
                let value = stride.to_le_bytes();
                for table in [&mut *table, &mut model] {
                    if (number / stride + stride).is_multiple_of(3) {
                        table.remove(&key);
                    } else if !table.change(&key, |entry| *entry = Entry::new(&key, &value, None)) {
                        table.insert(Entry::new(&key, &value, None));
                    }
                }
            }
            assert!(*table == model && table.iter().count() == model.len());
        };

        change(&mut table, 2);
        let frozen = table.freeze();
        change(&mut table, 1);
        drop(frozen);

        let mut steps = 0;
        while !table.thaw() {
            steps += 1;
            if steps % 100 == 0 {
                change(&mut table, 2 + steps / 100);
            }
        }
        assert!(steps >= 300, "{steps}");
        change(&mut table, 7);
    }

    #[test]
    fn discard_drops_on_another_thread() {
        struct ReportsDrop(Sender<thread::ThreadId>);
        impl Drop for ReportsDrop {
            fn drop(&mut self) {
                self.0.send(thread::current().id()).unwrap();
            }
        }

        let (sender, freed) = channel();
        discard(ReportsDrop(sender));
        assert_ne!(freed.recv().unwrap(), thread::current().id());
    }
}
