//! A key's versioned record: a value or a tombstone.

use std::rc::Rc;

use clocks::hybrid::{Stamp, Time};

/// Keys and values: shared between the store and the replies that are on their way.
pub type Bytes = Rc<[u8]>;

/// Milliseconds since 1970, as keys expire by them.
pub type Millis = u64;

/// When and where a record was written. Of two records of a key the one with the later version counts, on all nodes.
pub type Version = Stamp<u16>;

/// Before every version that a clock gives.
pub const VERSION_ZERO: Version = Version {
    time: Time::ZERO,
    id: 0,
};

/// How long a node remembers that a key was deleted: far longer than a copy of the old value can be on its way.
pub const TOMBSTONE_LIFE: Millis = 60_000;

/// The latest that a node knows of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The value, or `None` if the key was deleted: that has to be remembered for a time, or an older copy would bring the
    /// value back.
    pub value: Option<Bytes>,
    /// Which one it is.
    pub version: Version,
    /// When it goes away by itself.
    pub expires_at: Option<Millis>,
}

impl Record {
    /// That there was a value until `now`.
    pub fn deleted(version: Version, now: Millis) -> Self {
        Self {
            value: None,
            version,
            expires_at: Some(now.saturating_add(TOMBSTONE_LIFE)),
        }
    }

    /// Whether it is over.
    pub fn is_expired(&self, now: Millis) -> bool {
        self.expires_at.is_some_and(|at| at <= now)
    }

    /// The value, if there is one at this time.
    pub fn value_at(&self, now: Millis) -> Option<&Bytes> {
        self.value.as_ref().filter(|_| !self.is_expired(now))
    }
}
