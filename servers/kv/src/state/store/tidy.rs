//! Frees, in bounded steps, the members that were deleted from sorted sets by range.
//!
//! Removing millions of members from a sorted set's index at once would stall the node. So
//! `ZREMRANGEBY*` leaves stale entries there, which makes the set *untidy*, and the engine calls
//! [`Store::tidy`] between its other work until they are gone. The progress of this cleanup differs
//! between replicas, and no result depends on it.

use std::collections::BTreeSet;

use super::Store;
use crate::state::types::Registered as _;
use crate::state::types::zset::SortedSet;

/// The most items that one deletion is charged for in its cost estimate, and the most that one call
/// of `Store::tidy` frees.
pub(crate) const DELETED_MAX: usize = 1024;

/// The keys that may have members to free.
#[derive(Clone, Debug, Default)]
pub(super) struct Untidy(pub(super) BTreeSet<Box<[u8]>>);

/// Pending cleanup does not count when stores are compared.
impl PartialEq for Untidy {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Store {
    /// Queues `key` for cleanup if it holds a sorted set with deleted members to free.
    pub(crate) fn note_untidy(&mut self, key: &[u8]) {
        let set = self.held(key, self.clock).and_then(SortedSet::of);
        if set.is_some_and(|set| !set.is_tidy()) {
            self.untidy.0.insert(key.into());
        }
    }

    /// Frees some deleted members of one key. Returns whether nothing is left to free.
    pub fn tidy(&mut self) -> bool {
        if let Some(key) = self.untidy.0.pop_first() {
            self.entries.change(&key, |entry| {
                if let Some(set) = entry.collection_mut().and_then(SortedSet::of_mut) {
                    set.tidy(DELETED_MAX);
                }
            });

            // Queue the key again if one step was not enough.
            self.note_untidy(&key);
        }
        self.untidy.0.is_empty()
    }
}
