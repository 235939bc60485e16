//! `RANDOMKEY`: any key can be chosen, though not each with the same probability.
//!
//! The table consists of many small hash tables, its *parts*. The search picks a random part, and
//! then a random key in it. This is a read, so it may use local randomness without making replicas
//! diverge.

use std::hash::{BuildHasher, RandomState};

use super::Store;
use crate::base::budget::VISIT;
use crate::base::timestamp::Timestamp;

impl Store {
    /// Returns a random unexpired key for which `is_wanted` holds, or `None` if there is none.
    ///
    /// The search reports its work to `spend`, in the steps of the [budget](crate::base::budget).
    /// It gives up, and returns `None`, when `spend` returns `false`.
    pub fn random_key(
        &self,
        now: Timestamp,
        is_wanted: impl Fn(&[u8]) -> bool,
        mut spend: impl FnMut(usize) -> bool,
    ) -> Option<&[u8]> {
        // Each `RandomState` has new keys, so hashing nothing gives a random number. `start` and
        // `stride` choose the order of the parts, and `rank` the key within one.
        let [start, stride, rank] = [(); 3].map(|()| RandomState::new().hash_one(()) as usize);

        // Visit the parts in random order, and choose from the first one that has a candidate.
        for part in self.entries.shuffled(start, stride) {
            let mut keys = Vec::new();
            for entry in part {
                if !spend(VISIT + entry.key().len()) {
                    return None;
                }
                if entry.is_live(now.max(self.clock)) && is_wanted(entry.key()) {
                    keys.push(entry.key());
                }
            }

            // The remainder is `None` if this part has no candidate.
            if let Some(rank) = rank.checked_rem(keys.len()) {
                return keys.get(rank).copied();
            }
            if !spend(VISIT) {
                return None;
            }
        }
        None
    }
}
