//! The state of the nodes that run as processes: a map from numbers to values of 100 bytes.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_driver::server::{Context, StateMachine};
use serde::{Deserialize, Serialize};

/// A key and its value.
pub(crate) type Put = (u64, String);

const VALUE_BYTES: usize = 100;
/// The bytes of a command that are its user's: the key and the value.
pub(crate) const PUT_BYTES: u64 = 8 + VALUE_BYTES as u64;
const KEYS_PER_PART: u64 = 1024;

/// The command with this number. Commands go through all keys in turn, each with a new value.
pub(crate) fn put(number: u64, keys: u64) -> Put {
    let mut value = String::with_capacity(VALUE_BYTES);
    value.push_str(&number.to_string());
    value.extend(std::iter::repeat_n('.', VALUE_BYTES - value.len()));
    (number % keys, value)
}

/// Its parts are shared with its clones, and copied when they change.
#[derive(Clone, Default, Hash, Serialize, Deserialize)]
pub(crate) struct Map {
    pub(crate) commands: u64,
    parts: BTreeMap<u64, Arc<BTreeMap<u64, String>>>,
}

impl Map {
    /// A hash of all keys and values.
    pub(crate) fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }

    pub(crate) fn value(&self, key: u64) -> Option<&String> {
        self.parts.get(&(key / KEYS_PER_PART))?.get(&key)
    }

    pub(crate) fn keys(&self) -> u64 {
        self.parts.values().map(|part| part.len() as u64).sum()
    }
}

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) map: Map,
    /// How many snapshots have begun.
    pub(crate) snapshots: Arc<AtomicU64>,
}

impl StateMachine for Store {
    type Command = Put;
    type Answer = ();
    type Snapshot = Map;

    fn apply(&mut self, (key, value): Put, _: &Context) {
        let part = self.map.parts.entry(key / KEYS_PER_PART).or_default();
        Arc::make_mut(part).insert(key, value);
        self.map.commands += 1;
    }

    /// The node calls this before each snapshot. It calls `freeze` for comparisons too.
    fn sync(&mut self) -> io::Result<()> {
        self.snapshots.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn freeze(&self) -> Map {
        self.map.clone()
    }

    fn restore(&mut self, snapshot: Map) -> io::Result<()> {
        self.map = snapshot;
        Ok(())
    }
}
