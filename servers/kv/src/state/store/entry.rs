//! One entry of the hash table: a key with its value and expiry. It is not an entry of the log.
//!
//! A large map does not fit the CPU caches, so the cost of an access is its number of cache misses.
//! A string is therefore packed into one allocation with its key:
//!
//! - one byte, with the key's state in bits 0 and 1, and its length in bits 2 to 7;
//! - the key's length as a `usize`, only if it is `LONG_KEY` (63) or more;
//! - the expiry (8 bytes), only if the state is `EXPIRES`;
//! - the key;
//! - the value, which takes the rest.

use crate::base::timestamp::Timestamp;
use crate::state::types::{Collection, Value};

/// The state of a key without an expiry.
const PERSISTENT: u8 = 0;
/// The state of a key whose expiry is stored in front of it.
const EXPIRES: u8 = 1;
/// The state of a tombstone, which hides an older entry of a removed key.
const REMOVED: u8 = 2;
/// The number of low bits of the first byte that hold the state.
const STATE_BITS: u8 = 2;
/// The length in the first byte which means that the real length follows that byte.
const LONG_KEY: u8 = u8::MAX >> STATE_BITS;

/// A key with its value and expiry. A string is packed as the module describes.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Entry {
    String(Box<[u8]>),
    Collection(Box<Keyed>),
}

// The table has a bucket of this size for each key, and about as many empty ones.
const _: () = assert!(size_of::<Entry>() == size_of::<Box<[u8]>>());

/// A collection with its key.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Keyed {
    key: Box<[u8]>,
    expiry: Option<Timestamp>,
    collection: Collection,
}

/// The fields of a packed string entry.
#[derive(Default)]
struct Unpacked<'a> {
    expiry: Option<Timestamp>,
    key: &'a [u8],
    value: &'a [u8],
}

/// Packs a string entry. `state` must be `EXPIRES` exactly if there is an expiry.
fn pack(state: u8, Unpacked { expiry, key, value }: Unpacked<'_>) -> Box<[u8]> {
    let short_len = u8::try_from(key.len()).map_or(LONG_KEY, |len| len.min(LONG_KEY));
    let long_len = (short_len == LONG_KEY).then(|| key.len().to_ne_bytes());
    let time = expiry.map(|at| at.0.to_le_bytes());
    let long_len = long_len.as_ref().map_or(&[][..], |bytes| bytes);
    let time = time.as_ref().map_or(&[][..], |bytes| bytes);

    let first = [short_len << STATE_BITS | state];
    [&first, long_len, time, key, value].concat().into()
}

/// The inverse of `pack`. It returns `None` only for bytes that `pack` did not write.
#[inline]
fn unpack(packed: &[u8]) -> Option<Unpacked<'_>> {
    let (first, mut rest) = packed.split_first()?;
    let mut len = usize::from(first >> STATE_BITS);
    if len == usize::from(LONG_KEY) {
        let (long_len, tail) = rest.split_first_chunk()?;
        len = usize::from_ne_bytes(*long_len);
        rest = tail;
    }

    let mut expiry = None;
    if first & EXPIRES != 0 {
        let (time, tail) = rest.split_first_chunk()?;
        expiry = Some(Timestamp(u64::from_le_bytes(*time)));
        rest = tail;
    }

    let (key, value) = rest.split_at_checked(len)?;
    Some(Unpacked { expiry, key, value })
}

impl Entry {
    /// An entry that holds a string.
    pub(super) fn new(key: &[u8], value: &[u8], expiry: Option<Timestamp>) -> Self {
        let state = expiry.map_or(PERSISTENT, |_| EXPIRES);
        Self::String(pack(state, Unpacked { expiry, key, value }))
    }

    pub(super) fn with_collection(
        key: &[u8],
        collection: Collection,
        expiry: Option<Timestamp>,
    ) -> Self {
        Self::Collection(Box::new(Keyed {
            key: key.into(),
            expiry,
            collection,
        }))
    }

    /// The same value and expiry under another key.
    pub(super) fn renamed(self, key: &[u8]) -> Self {
        match self {
            Self::String(packed) => {
                let unpacked = unpack(&packed).unwrap_or_default();
                Self::new(key, unpacked.value, unpacked.expiry)
            }
            Self::Collection(keyed) => Self::with_collection(key, keyed.collection, keyed.expiry),
        }
    }

    /// A tombstone for `key`. While a snapshot shares the table, it hides the key's old entry (see
    /// `Section`).
    pub(super) fn tombstone(key: &[u8]) -> Self {
        let nothing = Unpacked::default();
        Self::String(pack(REMOVED, Unpacked { key, ..nothing }))
    }

    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        match self {
            Self::String(packed) => unpack(packed).unwrap_or_default().key,
            Self::Collection(keyed) => &keyed.key,
        }
    }

    #[inline]
    pub(super) fn value(&self) -> Value<'_> {
        match self {
            Self::String(packed) => Value::String(unpack(packed).unwrap_or_default().value),
            Self::Collection(keyed) => keyed.collection.value(),
        }
    }

    pub(super) fn collection_mut(&mut self) -> Option<&mut Collection> {
        match self {
            Self::String(_) => None,
            Self::Collection(keyed) => Some(&mut keyed.collection),
        }
    }

    /// Pads the string with zeros to at least `len` bytes, and returns it. `None` for a collection.
    pub(super) fn padded(&mut self, len: usize) -> Option<&mut [u8]> {
        let old_len = self.value().string()?.len();
        let Self::String(packed) = self else {
            return None;
        };

        // The value comes last in the allocation, so it grows without repacking.
        let start = packed.len() - old_len;
        if len > old_len {
            let mut grown = Vec::from(core::mem::take(packed));
            grown.reserve_exact(len - old_len);
            grown.resize(start + len, 0);
            *packed = grown.into();
        }
        Some(&mut packed[start..])
    }

    /// When the key expires, if it does.
    #[inline]
    pub(super) fn expiry(&self) -> Option<Timestamp> {
        match self {
            Self::String(packed) => unpack(packed)?.expiry,
            Self::Collection(keyed) => keyed.expiry,
        }
    }

    /// Adds `millis` to the expiry, and to each timestamp in the value.
    pub(super) fn shift_times(&mut self, millis: i64) {
        self.expire(self.expiry().map(|at| at.saturating_add(millis)));
        if let Some(collection) = self.collection_mut() {
            collection.shift_times(millis);
        }
    }

    /// Whether the key has not expired at `now`.
    pub(super) fn is_live(&self, now: Timestamp) -> bool {
        self.expiry().is_none_or(|expiry| expiry > now)
    }

    pub(super) fn is_tombstone(&self) -> bool {
        matches!(self, Self::String(packed) if packed.first().is_some_and(|first| first & REMOVED != 0))
    }

    /// Replaces the value with a string, and sets the expiry. Returns the previous expiry.
    pub(super) fn put(&mut self, value: &[u8], expiry: Option<Timestamp>) -> Option<Timestamp> {
        let before = self.expiry();
        let has_same_len = matches!(self.value(), Value::String(old) if old.len() == value.len());
        match self {
            // Usually the new value is as long as the old one, and the allocation is reused.
            Self::String(packed) if has_same_len => {
                let start = packed.len() - value.len();
                packed[start..].copy_from_slice(value);
                self.expire(expiry);
            }
            _ => *self = Self::new(self.key(), value, expiry),
        }
        before
    }

    /// Sets the expiry, and returns the previous one.
    pub(super) fn expire(&mut self, expiry: Option<Timestamp>) -> Option<Timestamp> {
        let packed = match self {
            Self::String(packed) => packed,
            Self::Collection(keyed) => return core::mem::replace(&mut keyed.expiry, expiry),
        };

        let unpacked = unpack(packed).unwrap_or_default();
        let before = unpacked.expiry;
        match (before, expiry) {
            (None, None) => {}
            // An expiry is overwritten in place. Adding or removing one changes the layout.
            (Some(_), Some(at)) => {
                let end = packed.len() - unpacked.key.len() - unpacked.value.len();
                packed[end - size_of::<u64>()..end].copy_from_slice(&at.0.to_le_bytes());
            }
            _ => *self = Self::new(unpacked.key, unpacked.value, expiry),
        }
        before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_keeps_its_key_and_its_time_at_every_length_of_the_key() {
        for len in [0, 1, 62, 63, 64, 255, 256, 70_000] {
            let key = vec![b'k'; len];
            let mut entry = Entry::new(&key, b"old", None);
            let mut before = None;
            let times = [Some(5), Some(6), None, None, Some(7), Some(8)];
            for (value, time) in ["new", "two", "one", "longer", "", ""].iter().zip(times) {
                let expiry = time.map(Timestamp);
                assert_eq!(entry.put(value.as_bytes(), expiry), before);
                assert_eq!(entry.value(), Value::String(value.as_bytes()));
                assert_eq!((entry.key(), entry.expiry()), (&key[..], expiry));
                assert!(!entry.is_tombstone());
                before = expiry;
            }
            let tombstone = Entry::tombstone(&key);
            assert!(tombstone.is_tombstone() && tombstone.key() == key);
        }
    }
}
