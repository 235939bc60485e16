//! Searches in the log: the entries that fit in a frame, term boundaries, and configurations.
//!
//! The *window* holds the uncompacted log in the buffer `memory`, and its *base* is the last
//! compacted entry.

use super::Window;
use crate::entry::{Entries, Entry, EntryKind};
use crate::types::{EntryId, LogIndex, Term};

impl Window {
    /// The longest run of entries after `after` that fits in `bytes_max`, and its last index, which
    /// is `after` if none fits. Takes O(log n).
    pub(crate) fn longest_run<'m>(
        &self,
        memory: &'m [u8],
        after: LogIndex,
        bytes_max: usize,
    ) -> Option<(LogIndex, Entries<'m>)> {
        let all = self.entries(memory, after, self.last.index)?;
        if all.len() <= bytes_max {
            return Some((self.last.index, all));
        }
        let (mut best, mut too_far) = ((after, Entries::EMPTY), self.last.index);
        while best.0.next() < too_far {
            let middle = best.0.plus(too_far.since(best.0) / 2);
            let entries = self.entries(memory, after, middle)?;
            if entries.len() <= bytes_max {
                best = (middle, entries);
            } else {
                too_far = middle;
            }
        }
        Some(best)
    }

    /// The last entry at or before `index` whose term is at most `term`, or else `base`. Terms
    /// never decrease along a log, so this is a binary search.
    pub(crate) fn last_with_term_at_most(
        &self,
        memory: &[u8],
        index: LogIndex,
        term: Term,
    ) -> Option<EntryId> {
        let id_at = |index| {
            self.term(memory, index)
                .map(|term| EntryId::new(index, term))
        };
        let highest = id_at(index.min(self.last.index).max(self.base.index))?;
        if highest.term <= term {
            return Some(highest);
        }
        let (mut low, mut high) = (self.base, highest.index);
        while low.index.next() < high {
            let middle = id_at(low.index.plus(high.since(low.index) / 2))?;
            if middle.term <= term {
                low = middle;
            } else {
                high = middle.index;
            }
        }
        Some(low)
    }

    /// The last configuration entry at or before `index`, if the window holds one. This is a linear
    /// scan, so keep it off hot paths.
    pub(crate) fn last_configuration(&self, memory: &[u8], index: LogIndex) -> Option<LogIndex> {
        let mut at = index.min(self.last.index);
        while at > self.base.index {
            if self.header(memory, at)?.1.kind == EntryKind::Configuration {
                return Some(at);
            }
            at = at.previous();
        }
        None
    }

    /// The logical contents, independent of ring positions: base, last entry, base configuration
    /// and entries.
    pub(crate) fn contents<'m>(
        &self,
        memory: &'m [u8],
    ) -> (
        EntryId,
        EntryId,
        &'m [u8],
        impl Iterator<Item = Entry<'m>> + use<'m>,
    ) {
        let run = self
            .entries(memory, self.base.index, self.last.index)
            .unwrap_or_default();
        let entries = run.iter(self.base.index.next());
        (
            self.base,
            self.last,
            self.base_configuration(memory),
            entries,
        )
    }
}
