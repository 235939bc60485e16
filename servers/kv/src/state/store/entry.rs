//! A key with its value and expiry.
//!
//! A large map does not fit the CPU caches, so the cost of an access is its number of cache misses.
//! A string therefore shares one allocation with its key. The first byte holds the key's state (2
//! bits) and length (6 bits). Then come the length of a longer key, the expiry if any (8 bytes),
//! the key, and the value.

use crate::base::timestamp::Timestamp;
use crate::state::types::{Collection, Value};

/// The key stays.
const STAYS: u8 = 0;
/// It goes away at the time before it.
const EXPIRES: u8 = 1;
/// It was removed: this stands in front of an older entry.
const REMOVED: u8 = 2;
const FATE_BITS: u8 = 2;
/// The length of the key does not fit the first byte, and follows it.
const LONG: u8 = u8::MAX >> FATE_BITS;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    String(Box<[u8]>),
    Collection(Box<Keyed>),
}

// The table has a place of this size for each key, and as many that are free.
const _: () = assert!(size_of::<Entry>() == size_of::<Box<[u8]>>());

/// A collection with its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Keyed {
    key: Box<[u8]>,
    expiry: Option<Timestamp>,
    collection: Collection,
}

/// What lies in the piece of a string.
#[derive(Default)]
struct Unpacked<'a> {
    expiry: Option<Timestamp>,
    key: &'a [u8],
    value: &'a [u8],
}

fn pack(fate: u8, Unpacked { expiry, key, value }: Unpacked<'_>) -> Box<[u8]> {
    let short = u8::try_from(key.len()).map_or(LONG, |len| len.min(LONG));
    let long = (short == LONG).then(|| key.len().to_ne_bytes());
    let time = expiry.map(|at| at.0.to_le_bytes());
    let long = long.as_ref().map_or(&[][..], |bytes| bytes);
    let time = time.as_ref().map_or(&[][..], |bytes| bytes);
    let first = [short << FATE_BITS | fate];
    [&first, long, time, key, value].concat().into()
}

#[inline]
fn unpack(piece: &[u8]) -> Option<Unpacked<'_>> {
    let (first, mut rest) = piece.split_first()?;
    let mut len = usize::from(first >> FATE_BITS);
    if len == usize::from(LONG) {
        let (long, tail) = rest.split_first_chunk()?;
        (len, rest) = (usize::from_ne_bytes(*long), tail);
    }
    let mut expiry = None;
    if first & EXPIRES != 0 {
        let (time, tail) = rest.split_first_chunk()?;
        (expiry, rest) = (Some(Timestamp(u64::from_le_bytes(*time))), tail);
    }
    let (key, value) = rest.split_at_checked(len)?;
    Some(Unpacked { expiry, key, value })
}

impl Entry {
    pub(super) fn new(key: &[u8], value: &[u8], expiry: Option<Timestamp>) -> Self {
        let fate = expiry.map_or(STAYS, |_| EXPIRES);
        Self::String(pack(fate, Unpacked { expiry, key, value }))
    }

    pub(super) fn with(key: &[u8], collection: Collection, expiry: Option<Timestamp>) -> Self {
        Self::Collection(Box::new(Keyed {
            key: key.into(),
            expiry,
            collection,
        }))
    }

    /// The same value and expiry under another key.
    pub(super) fn renamed(self, key: &[u8]) -> Self {
        match self {
            Self::String(piece) => {
                let held = unpack(&piece).unwrap_or_default();
                Self::new(key, held.value, held.expiry)
            }
            Self::Collection(keyed) => Self::with(key, keyed.collection, keyed.expiry),
        }
    }

    /// What stands in front of an older entry of a key that was removed.
    pub(super) fn removed(key: &[u8]) -> Self {
        let nothing = Unpacked::default();
        Self::String(pack(REMOVED, Unpacked { key, ..nothing }))
    }

    #[inline]
    pub(super) fn key(&self) -> &[u8] {
        match self {
            Self::String(piece) => unpack(piece).unwrap_or_default().key,
            Self::Collection(keyed) => &keyed.key,
        }
    }

    #[inline]
    pub(super) fn value(&self) -> Value<'_> {
        match self {
            Self::String(piece) => Value::String(unpack(piece).unwrap_or_default().value),
            Self::Collection(keyed) => keyed.collection.value(),
        }
    }

    pub(super) fn collection_mut(&mut self) -> Option<&mut Collection> {
        match self {
            Self::String(_) => None,
            Self::Collection(keyed) => Some(&mut keyed.collection),
        }
    }

    /// Its string, if it has one, padded with zeros to at least `len` bytes.
    pub(super) fn padded(&mut self, len: usize) -> Option<&mut [u8]> {
        let held = self.value().string()?.len();
        let Self::String(piece) = self else {
            return None;
        };
        let start = piece.len() - held;
        if len > held {
            let mut grown = Vec::from(core::mem::take(piece));
            grown.reserve_exact(len - held);
            grown.resize(start + len, 0);
            *piece = grown.into();
        }
        Some(&mut piece[start..])
    }

    /// When the key goes away, if it does.
    #[inline]
    pub(super) fn expiry(&self) -> Option<Timestamp> {
        match self {
            Self::String(piece) => unpack(piece)?.expiry,
            Self::Collection(keyed) => keyed.expiry,
        }
    }

    /// Adds milliseconds to its expiry, and to each time in its value.
    pub(super) fn shift_times(&mut self, millis: i64) {
        self.expire(self.expiry().map(|at| at.saturating_add(millis)));
        if let Some(collection) = self.collection_mut() {
            collection.shift_times(millis);
        }
    }

    pub(super) fn is_live(&self, now: Timestamp) -> bool {
        self.expiry().is_none_or(|expiry| expiry > now)
    }

    pub(super) fn is_removed(&self) -> bool {
        matches!(self, Self::String(piece) if piece.first().is_some_and(|first| first & REMOVED != 0))
    }

    /// Gives the key a string, and another time to go away. Returns the time before.
    pub(super) fn put(&mut self, value: &[u8], expiry: Option<Timestamp>) -> Option<Timestamp> {
        let before = self.expiry();
        let fits = matches!(self.value(), Value::String(held) if held.len() == value.len());
        match self {
            // Values of one size are the usual case, and then the memory is kept.
            Self::String(piece) if fits => {
                let start = piece.len() - value.len();
                piece[start..].copy_from_slice(value);
                self.expire(expiry);
            }
            _ => *self = Self::new(self.key(), value, expiry),
        }
        before
    }

    /// Gives the key another time to go away. Returns the one before.
    pub(super) fn expire(&mut self, expiry: Option<Timestamp>) -> Option<Timestamp> {
        let piece = match self {
            Self::String(piece) => piece,
            Self::Collection(keyed) => return core::mem::replace(&mut keyed.expiry, expiry),
        };
        let held = unpack(piece).unwrap_or_default();
        let before = held.expiry;
        match (before, expiry) {
            (None, None) => {}
            (Some(_), Some(at)) => {
                let end = piece.len() - held.key.len() - held.value.len();
                piece[end - size_of::<u64>()..end].copy_from_slice(&at.0.to_le_bytes());
            }
            _ => *self = Self::new(held.key, held.value, expiry),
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
            let (mut entry, mut before) = (Entry::new(&key, b"old", None), None);
            let times = [Some(5), Some(6), None, None, Some(7), Some(8)];
            for (value, time) in ["new", "two", "one", "longer", "", ""].iter().zip(times) {
                let expiry = time.map(Timestamp);
                assert_eq!(entry.put(value.as_bytes(), expiry), before);
                assert_eq!(entry.value(), Value::String(value.as_bytes()));
                assert_eq!((entry.key(), entry.expiry()), (&key[..], expiry));
                assert!(!entry.is_removed());
                before = expiry;
            }
            let removed = Entry::removed(&key);
            assert!(removed.is_removed() && removed.key() == key);
        }
    }
}
