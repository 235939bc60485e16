//! A key's versioned record: a value or a tombstone.
//!
//! Records are the unit that the [store](crate::store) holds, and that nodes send each other.
//! Conflicts are resolved by last-writer-wins, on versions from a hybrid logical clock.

use std::rc::Rc;

use clocks::hybrid::{Stamp, Time};

/// A key or value, shared between the store and pending replies.
pub type Bytes = Rc<[u8]>;

/// Milliseconds since 1970, the time base of expiry.
pub type Millis = u64;

/// The hybrid logical time of a write, and the id of the node that made it. On all nodes, the later
/// version of a key wins.
pub type Version = Stamp<u16>;

/// A version that is earlier than any that a clock issues.
pub const VERSION_ZERO: Version = Version {
    time: Time::ZERO,
    id: 0,
};

/// How long a tombstone is kept: far longer than a copy of the old value can be in flight.
pub const TOMBSTONE_TTL: Millis = 60_000;

/// The latest state of a key that a node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The value, or `None` for a tombstone, which keeps an older copy from restoring a deleted
    /// value.
    pub value: Option<Bytes>,
    /// The version of the write that created the record.
    pub version: Version,
    /// When the record expires, if ever.
    pub expires_at: Option<Millis>,
}

impl Record {
    /// A tombstone for a key that was deleted at `now`.
    pub fn deleted(version: Version, now: Millis) -> Self {
        Self {
            value: None,
            version,
            expires_at: Some(now.saturating_add(TOMBSTONE_TTL)),
        }
    }

    /// Whether the record has expired by `now`.
    pub fn is_expired(&self, now: Millis) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// The value, unless the record is a tombstone or has expired by `now`.
    pub fn value_at(&self, now: Millis) -> Option<&Bytes> {
        self.value.as_ref().filter(|_| !self.is_expired(now))
    }
}
