//! Dotted version vectors, which describe a single version.
//!
//! A [`Dotted`] is the id of one update (a [`Dot`]) and a [`VersionVector`] of the updates that its
//! writer had seen. A store attaches one to each version of a data item, to tell whether two
//! versions conflict.

use super::{Dot, VersionVector};
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// A dotted version vector `[Preguica10]`: the id of the update that created a version (its *dot*),
/// and all updates that the writer had seen (its *past*).
///
/// Clients are too many to have entries of their own, so a server counts their writes under its id.
/// With plain version vectors, two clients that read the same version and then write in turn get
/// `{server: 2}` and `{server: 3}`. The second write wrongly appears to supersede the first.
///
/// A dotted version vector keeps the new update apart from its past. The two writes get the dots
/// `(server, 2)` and `(server, 3)`, both with the past `{server: 1}`, so neither is in the past of
/// the other. A past is causally closed, so one version supersedes another exactly if its past
/// includes the other's dot. That takes one lookup.
///
/// A server creates the dot with [`VersionVector::increment`] on its own vector. The past is the
/// context that the client got from its last read. A version is obsolete once a context
/// [includes](VersionVector::includes) its dot. [`Siblings`](super::Siblings) does all this with
/// one vector for all current values of a key. Use `Dotted` for values that are stored or sent
/// separately.
///
/// It takes a dot and a version vector, in memory and on the wire. A comparison takes two binary
/// searches.
///
/// ```
/// use clocks::Causality;
/// use clocks::version::{Dotted, VersionVector};
///
/// let mut server = VersionVector::<_, 3>::new();
/// let first = Dotted::new(server.increment('s')?, VersionVector::new()).unwrap();
///
/// // Two clients read the first version, then both write.
/// let context = server.clone();
/// let second = Dotted::new(server.increment('s')?, context.clone()).unwrap();
/// let third = Dotted::new(server.increment('s')?, context.clone()).unwrap();
/// assert!(context.includes(first.dot())); // both replace the first version
/// assert_eq!(first.causality(&third), Causality::Before);
/// assert_eq!(second.causality(&third), Causality::Concurrent);
/// # Ok::<(), clocks::version::IncrementError>(())
/// ```
#[doc(alias("DVV", "DottedVersionVector"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Dotted<I, const N: usize> {
    dot: Dot<I>,
    /// The updates that the writer had seen. They never include `dot`.
    past: VersionVector<I, N>,
}

impl<I: Copy + Ord, const N: usize> Dotted<I, N> {
    /// The version created by the update `dot`, whose writer had seen `past`.
    ///
    /// Returns `None` if `past` includes `dot`. Then the replica has lost state and is reusing
    /// counters, or `past` is forged.
    #[inline]
    #[must_use]
    pub fn new(dot: Dot<I>, past: VersionVector<I, N>) -> Option<Self> {
        (!past.includes(dot)).then_some(Self { dot, past })
    }

    /// The update that created this version.
    #[inline]
    #[must_use]
    pub const fn dot(&self) -> Dot<I> {
        self.dot
    }

    /// The updates that this version's writer had seen.
    #[inline]
    #[must_use]
    pub const fn past(&self) -> &VersionVector<I, N> {
        &self.past
    }

    /// Compares two versions, which must be of the same data item.
    #[inline]
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        if self.dot == other.dot {
            return Causality::Equal;
        }
        // Each side is ahead if the other has not seen its update.
        Causality::from_news(
            !other.past.includes(self.dot),
            !self.past.includes(other.dot),
        )
    }
}

/// The dot, then the past.
impl<I: Canonical + Copy + Ord, const N: usize> Canonical for Dotted<I, N> {
    const LEN_MAX: usize = Dot::<I>::LEN_MAX + VersionVector::<I, N>::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.past.put(self.dot.put(buffer)?)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (dot, rest) = Canonical::take(bytes)?;
        let (past, rest) = Canonical::take(rest)?;
        let version = Self::new(dot, past).ok_or(DecodeError::NotCanonical)?;
        Ok((version, rest))
    }
}

/// Serializes as a pair. Deserialization rejects a dot that is in its own past.
#[cfg(feature = "serde")]
mod serde {
    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::{Serialize, Serializer};

    use super::Dotted;
    use crate::DecodeError;

    impl<I: Serialize, const N: usize> Serialize for Dotted<I, N> {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            (&self.dot, &self.past).serialize(serializer)
        }
    }

    impl<'de, I: Deserialize<'de> + Copy + Ord, const N: usize> Deserialize<'de> for Dotted<I, N> {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let (dot, past) = Deserialize::deserialize(deserializer)?;
            Self::new(dot, past).ok_or_else(|| D::Error::custom(DecodeError::NotCanonical))
        }
    }
}
