//! `RANDOMKEY`: any key can be chosen, though not each with the same probability.

use std::hash::{BuildHasher, RandomState};

use super::Store;
use crate::base::budget::VISIT;
use crate::base::timestamp::Timestamp;

impl Store {
    /// A random live key for which `is_wanted` holds. The search reports its steps to `spend`, and
    /// gives up when that returns `false`.
    pub fn random_key(
        &self,
        now: Timestamp,
        is_wanted: impl Fn(&[u8]) -> bool,
        mut spend: impl FnMut(usize) -> bool,
    ) -> Option<&[u8]> {
        let [start, stride, rank] = [(); 3].map(|()| RandomState::new().hash_one(()) as usize);

        // Visit the parts in random order, and choose from the first one that has a candidate.
        for part in self.entries.shuffled(start, stride) {
            let mut keys = Vec::new();
            for entry in part {
                spend(VISIT + entry.key().len()).then_some(())?;
                if entry.is_live(now.max(self.clock)) && is_wanted(entry.key()) {
                    keys.push(entry.key());
                }
            }

            // The remainder is `None` if this part has no candidate.
            if let Some(rank) = rank.checked_rem(keys.len()) {
                return keys.get(rank).copied();
            }
            spend(VISIT).then_some(())?;
        }
        None
    }
}
