//! Methods for using a [`Store`] as a scratch map, in which the leader applies changes
//! speculatively before they enter the log. `io::script` calls them.
//!
//! A script needs the results of its writes. So the keys that it changes are copied into a separate
//! map, and the changes are applied there by the same code. This works for every value type, as
//! long as a change depends only on its [keys](crate::state::operation::Change::keys) and the
//! clock.

use super::entry::Entry;
use super::footprint::Footprint;
use super::{Store, Value};
use crate::base::budget::STEPS_MAX;
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;

impl Store {
    /// The work that [`copy_key`](Self::copy_key) takes for a key of this map, in the steps of the
    /// [budget](crate::base::budget).
    pub fn copy_steps(&self, key: &[u8]) -> usize {
        match self.entries.find(key).map(Entry::value) {
            None => 0,
            Some(Value::String(bytes)) => bytes.len(),
            // => A collection's copy shares its memory, so it is cheap. The cap ensures that even
            // the largest collection fits a script's budget.
            Some(collection) => (collection.footprint() / 1024).min(STEPS_MAX / 16),
        }
    }

    /// Makes a key's value and expiry equal to those in `from`, or removes it if `from` lacks it.
    pub fn copy_key(&mut self, key: &[u8], from: &Self) {
        self.forget_key(key);
        if let Some(entry) = from.entries.find(key) {
            self.insert_entry(entry.clone());
        }
    }

    /// Removes a key without notifying watchers or subscribers.
    pub fn forget_key(&mut self, key: &[u8]) {
        self.remove_entry(key);
        self.untidy.0.remove(key);
    }

    /// Sets the version of the log, which decides the size limits of the next speculative change.
    pub fn set_version(&mut self, version: Version) {
        self.version = version;
    }

    /// Sets the time of the next speculative change, even to an earlier one. A replica must never
    /// do this to its own map.
    pub fn set_clock(&mut self, clock: Timestamp) {
        self.clock = clock;
    }
}
