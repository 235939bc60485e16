//! Keys and ranges of keys, held without an allocator.

use core::fmt;
use core::ops::Deref;

/// Up to `KEY` bytes, at most 255. Keys sort as their bytes do, so write numbers with the highest byte first.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Key<const KEY: usize> {
    len: u8,
    /// Zero after `len`.
    bytes: [u8; KEY],
}

impl<const KEY: usize> Key<KEY> {
    /// No bytes: the first of all keys.
    pub const FIRST: Self = {
        assert!(KEY <= 255, "a frame gives the length of a key in one byte");
        Self {
            len: 0,
            bytes: [0; KEY],
        }
    };

    /// `None` if there are more than `KEY` bytes.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Option<Self> {
        Self::joined(bytes, &[])
    }

    pub(super) fn joined(front: &[u8], back: &[u8]) -> Option<Self> {
        let mut key = Self::FIRST;
        for byte in front.iter().chain(back) {
            *key.bytes.get_mut(usize::from(key.len))? = *byte;
            key.len = key.len.wrapping_add(1);
        }
        Some(key)
    }
}

impl<const KEY: usize> Deref for Key<KEY> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.len)).unwrap_or(&[])
    }
}

impl<const KEY: usize> fmt::Debug for Key<KEY> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

/// The keys from one key up to another.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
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

    pub(super) fn end(&self) -> Option<&[u8]> {
        self.until.as_deref()
    }
}

/// Whether `key` comes before `end`, where `None` is after all keys.
pub(super) fn is_before(key: &[u8], end: Option<&[u8]>) -> bool {
    // Keys are short and mostly differ early: a call of `memcmp` costs more than this.
    end.is_none_or(|end| {
        let shared = shared_len(key, end);
        key.get(shared) < end.get(shared)
    })
}

/// How many bytes at their beginning two keys have in common.
pub(super) fn shared_len(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(a, b)| a == b).count()
}
