//! Frees, in bounded steps, the members that were deleted from sorted sets by range.
//!
//! How far that is differs between replicas, and no result depends on it.

use std::collections::BTreeSet;

use super::Store;
use crate::state::types::Registered as _;
use crate::state::types::zset::SortedSet;

/// The most items that one deletion pays for, and that one step frees.
pub(crate) const DELETED_MAX: usize = 1024;

/// The keys that may have members to free.
#[derive(Clone, Debug, Default)]
pub(super) struct Untidy(pub(super) BTreeSet<Box<[u8]>>);

/// Maps are equal whatever they have yet to free.
impl PartialEq for Untidy {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Untidy {}

impl Store {
    /// Remembers a key if it has members to free.
    pub(crate) fn note_untidy(&mut self, key: &[u8]) {
        let held = self.held(key, self.clock).and_then(SortedSet::of);
        if held.is_some_and(|set| !set.is_tidy()) {
            self.untidy.0.insert(key.into());
        }
    }

    /// Takes one step, and says whether nothing is left to free.
    pub fn tidy(&mut self) -> bool {
        if let Some(key) = self.untidy.0.pop_first() {
            self.change_entry(&key, |entry| {
                if let Some(set) = entry.collection_mut().and_then(SortedSet::of_mut) {
                    set.tidy(DELETED_MAX);
                }
            });
            self.note_untidy(&key);
        }
        self.untidy.0.is_empty()
    }
}
