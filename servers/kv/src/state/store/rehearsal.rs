//! A second map in which changes are tried out before they enter the log.
//!
//! A script has to know what its writes will come to. So the keys that it changes are copied into a map of their own, and the
//! changes are applied there by the same code. This works for every kind of value, as long as a change depends on nothing but its
//! [keys](crate::state::operation::Change::keys) and the clock.

use super::Store;
use crate::base::timestamp::Timestamp;

impl Store {
    /// Lets a key hold what it holds in another map, its expiry included.
    pub fn copy_key(&mut self, key: &[u8], from: &Self) {
        self.forget_key(key);
        if let Some(entry) = from.entries.find(key) {
            self.index(key, None, entry.expiry());
            self.entries.insert(entry.clone());
        }
    }

    /// Removes a key without a trace.
    pub fn forget_key(&mut self, key: &[u8]) {
        if let Some(entry) = self.entries.remove(key) {
            self.index(key, entry.expiry(), None);
        }
    }

    /// Sets the clock, also back: the next change is tried out at this time. No replica may do that to its own map.
    pub fn set_clock(&mut self, clock: Timestamp) {
        self.clock = clock;
    }
}
