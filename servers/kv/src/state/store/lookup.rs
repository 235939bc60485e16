//! Read-only access to the store: keys, expiries, counts, and the addresses of nodes.
//!
//! A lookup hides the keys that have expired by the caller's `now`, or by the store's clock if that
//! is later. The store's clock is the highest timestamp of any applied operation. A lookup never
//! removes a key, because reads are not replicated. A key that has not expired is *live*.

use super::entry::Entry;
use super::{Address, Store, Value};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;

impl Store {
    /// The string that a key holds at `now`, or `None` if it is absent or has another type.
    pub fn value(&self, key: &[u8], now: Timestamp) -> Option<&[u8]> {
        self.held(key, now)?.string()
    }

    /// Whether a key exists at `now`.
    pub fn contains(&self, key: &[u8], now: Timestamp) -> bool {
        self.live(key, now).is_some()
    }

    /// A key's expiry: `None` if the key is absent at `now`, and `Some(None)` if it never expires.
    pub fn expiry(&self, key: &[u8], now: Timestamp) -> Option<Option<Timestamp>> {
        self.live(key, now).map(Entry::expiry)
    }

    /// One step of `SCAN`: visits about `count` keys from the cursor `start` on, and returns the
    /// next cursor, or 0 at the end. The map may change between calls; a key that exists throughout
    /// is visited once.
    pub fn scan<'a>(
        &'a self,
        start: usize,
        count: usize,
        now: Timestamp,
        mut visit: impl FnMut(&'a [u8]),
    ) -> usize {
        let now = now.max(self.clock);
        self.entries.scan(start, count, |entry| {
            if entry.is_live(now) {
                visit(entry.key());
            }
        })
    }

    /// A hash of a key's value and expiry at `now`, by which a transaction checks its watched keys.
    /// `None` if the key is absent.
    pub fn fingerprint(&self, key: &[u8], now: Timestamp) -> Option<u64> {
        let entry = self.live(key, now)?;
        let expiry = entry.expiry().unwrap_or_default();
        Some(entry.value().fingerprint(expiry.0))
    }

    /// The number of keys in memory, including expired ones that have not been removed yet.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The number of keys with an expiry.
    pub fn expiring_len(&self) -> usize {
        self.expiring.len()
    }

    /// The keys in memory that have expired at `now`.
    pub fn expired(&self, now: Timestamp) -> impl Iterator<Item = &[u8]> {
        self.expiring.due(now)
    }

    /// The highest timestamp of any applied operation. A leader never gives an operation a lower
    /// one, even if its own clock is behind.
    pub fn clock(&self) -> Timestamp {
        self.clock
    }

    /// The highest version of any applied operation. A node must support it to use this map.
    pub fn version(&self) -> Version {
        self.version
    }

    /// The live keys with their values and expiries, in no order.
    pub fn entries(&self) -> impl Iterator<Item = (&[u8], Value<'_>, Option<Timestamp>)> {
        let live = self.entries.iter();
        let live = live.filter(|entry| entry.is_live(self.clock));
        live.map(|entry| (entry.key(), entry.value(), entry.expiry()))
    }

    /// The id and address of every node, in order of id.
    pub fn addresses(&self) -> impl Iterator<Item = (u64, &Address)> {
        self.addresses
            .iter()
            .map(|(node, address)| (*node, address))
    }

    /// A node's address, if it is known.
    pub fn address(&self, node: u64) -> Option<&Address> {
        self.addresses.get(&node)
    }
}
