//! The hashed key that all placements take.
//!
//! Most rings take a hash function as a parameter, usually the language's default, whose results
//! vary between releases and targets. Here a key is a 64-bit hash from a named function. To use
//! another hash, pass its result to [`Key::new`].

use crate::hash;

/// The uniformly distributed 64-bit hash of a key.
///
/// It is a separate type because passing a plain integer instead of a hash would put all small
/// integers on one node. There are constructors for bytes, text, integers and an existing hash.
///
/// ```
/// use hashring::Key;
///
/// let key = Key::of(b"user:42");
/// assert_eq!(key, Key::from("user:42"));
/// assert_ne!(Key::number(42).position(), Key::number(43).position());
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Key(u64);

impl Key {
    /// Wraps a hash, which must be uniform in all 64 bits, like [`hash::xx64`] or [`hash::sip24`].
    /// Use the latter, with a secret, for keys from untrusted clients.
    #[inline]
    #[must_use]
    pub const fn new(hash: u64) -> Self {
        Self(hash)
    }

    /// The key of these bytes: [`hash::xx64`] with seed 0.
    #[inline]
    #[must_use]
    pub const fn of(bytes: &[u8]) -> Self {
        Self(hash::xx64(0, bytes))
    }

    /// The key of a number, such as an identifier or a counter: [`hash::mix64`].
    #[inline]
    #[must_use]
    pub const fn number(number: u64) -> Self {
        Self(hash::mix64(number))
    }

    /// The smallest key with this [`position`](Self::position).
    #[inline]
    #[must_use]
    pub const fn at(position: u32) -> Self {
        Self((position as u64) << 32)
    }

    /// The hash.
    #[inline]
    #[must_use]
    pub const fn hash(self) -> u64 {
        self.0
    }

    /// The high half of the hash. Rings and tables divide these 2^32 positions among the nodes.
    #[inline]
    #[must_use]
    pub const fn position(self) -> u32 {
        (self.0 >> 32) as u32
    }

    /// An independent key derived from this one by rehashing. Attempt 0 is the key itself.
    ///
    /// Use it when a key is placed twice, for example in a group and then on a node of that group.
    /// The keys of one group share the same ranges of positions, so they would not spread evenly
    /// over its nodes.
    #[inline]
    #[must_use]
    pub const fn again(self, attempt: u32) -> Self {
        match attempt {
            0 => self,
            _ => Self(hash::mix64(self.0 ^ hash::mix64(attempt as u64))),
        }
    }
}

/// The key of the text's UTF-8 bytes, as by [`Key::of`].
impl From<&str> for Key {
    #[inline]
    fn from(text: &str) -> Self {
        Self::of(text.as_bytes())
    }
}
