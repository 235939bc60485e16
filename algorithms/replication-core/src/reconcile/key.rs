//! Keys and half-open ranges of keys for set reconciliation, held without an allocator.
//!
//! Sessions and frames bound their ranges with these keys. A bound need not be a key of any store:
//! it is often the shortest prefix that separates two keys.
//!
//! The small helpers are not inlined on 32-bit targets, which saves flash on microcontrollers.

use core::fmt;
use core::num::NonZeroU32;
use core::ops::Deref;

/// A key of up to `KEY` bytes, at most 255. Keys sort bytewise, so encode numbers big-endian.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Key<const KEY: usize> {
    /// The length plus one. As a non-zero word, it lets a key and an `Option` of it be copied
    /// without `memcpy`.
    len_plus_one: NonZeroU32,
    /// The key, padded with zeros.
    bytes: [u8; KEY],
}

impl<const KEY: usize> Key<KEY> {
    /// The empty key, which sorts before all others.
    pub const FIRST: Self = {
        assert!(KEY <= 255, "a frame gives the length of a key in one byte");
        Self {
            len_plus_one: NonZeroU32::MIN,
            bytes: [0; KEY],
        }
    };

    /// Copies `bytes` into a key, or returns `None` if there are more than `KEY` of them.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Option<Self> {
        Self::joined(bytes, &[])
    }

    /// The concatenation of `front` and `back`, or `None` if it is longer than `KEY`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(super) fn joined(front: &[u8], back: &[u8]) -> Option<Self> {
        let mut key = Self::FIRST;
        for byte in front.iter().chain(back) {
            let len = key.used();
            *key.bytes.get_mut(len)? = *byte;
            key.len_plus_one = key.len_plus_one.saturating_add(1);
        }
        Some(key)
    }

    /// The length of the key.
    fn used(&self) -> usize {
        (self.len_plus_one.get() - 1) as usize
    }
}

impl<const KEY: usize> Deref for Key<KEY> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes.get(..self.used()).unwrap_or(&[])
    }
}

impl<const KEY: usize> fmt::Debug for Key<KEY> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

/// A half-open range of keys.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Range<const KEY: usize> {
    /// The first key of the range.
    pub from: Key<KEY>,
    /// The first key after the range; `None` if the range has no end.
    pub until: Option<Key<KEY>>,
}

impl<const KEY: usize> Range<KEY> {
    /// All keys.
    pub const ALL: Self = Self {
        from: Key::FIRST,
        until: None,
    };

    /// The exclusive upper bound as bytes, or `None` if the range has no end.
    pub(super) fn end(&self) -> Option<&[u8]> {
        self.until.as_deref()
    }
}

/// Whether `key` comes before `end`, where `None` is after all keys.
#[cfg_attr(target_pointer_width = "32", inline(never))]
#[cfg_attr(not(target_pointer_width = "32"), inline)]
pub(super) fn is_before(key: &[u8], end: Option<&[u8]>) -> bool {
    // Keys are short and mostly differ early, so comparing them here is cheaper than calling
    // `memcmp`.
    end.is_none_or(|end| {
        // On a 64-bit CPU, compare the first eight bytes at once.
        #[cfg(target_pointer_width = "64")]
        if let (Some(one), Some(other)) = (key.first_chunk(), end.first_chunk())
            && one != other
        {
            return u64::from_be_bytes(*one) < u64::from_be_bytes(*other);
        }
        let shared = shared_len(key, end);
        // `None` sorts first, so a key comes before the longer keys that begin with it.
        key.get(shared) < end.get(shared)
    })
}

/// The length of two keys' common prefix.
#[cfg_attr(target_pointer_width = "32", inline(never))]
#[cfg_attr(not(target_pointer_width = "32"), inline)]
pub(super) fn shared_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}

/// A key is serialised as a list of bytes. One that is longer than `KEY` is refused.
#[cfg(feature = "serde")]
mod stored {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Key;

    impl<const KEY: usize> Serialize for Key<KEY> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_seq(self.iter())
        }
    }

    impl<'de, const KEY: usize> Deserialize<'de> for Key<KEY> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let bytes = heapless::Vec::<u8, KEY>::deserialize(deserializer)?;
            Self::new(&bytes).ok_or_else(|| D::Error::custom("the key is too long"))
        }
    }
}
