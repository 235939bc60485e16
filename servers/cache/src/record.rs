//! A key's versioned record: a value or a tombstone.

use std::rc::Rc;

use clocks::hybrid::{Stamp, Time};

/// A key or value, shared between the store and pending replies.
pub type Bytes = Rc<[u8]>;

/// Milliseconds since 1970, the time base of expiry.
pub type Millis = u64;

/// When and where a record was written. On all nodes, the later version of a key wins.
pub type Version = Stamp<u16>;

/// Before every version that a clock gives.
pub const VERSION_ZERO: Version = Version {
    time: Time::ZERO,
    id: 0,
};

/// How long a tombstone is kept: far longer than a copy of the old value can be in flight.
pub const TOMBSTONE_TTL: Millis = 60_000;

/// The latest that a node knows of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The value, or `None` for a tombstone, which keeps an older copy from restoring a deleted
    /// value.
    pub value: Option<Bytes>,
    /// Its version.
    pub version: Version,
    /// When it expires.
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

    /// Whether it has expired.
    pub fn is_expired(&self, now: Millis) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// The value, if there is one at this time.
    pub fn value_at(&self, now: Millis) -> Option<&Bytes> {
        self.value.as_ref().filter(|_| !self.is_expired(now))
    }
}
