//! One version that stands by itself.

use super::{Dot, VersionVector};
use crate::{BufferTooSmall, Canonical, Causality, DecodeError};

/// A version of some data: the change that made it, and all changes that its writer had seen `[Preguica10]`.
///
/// # The problem
///
/// Clients write through a server, and the server counts the change under its own name, because there are too many
/// clients to give each an entry. Two clients that have read the same version and write one after the other then get
/// `{server: 2}` and `{server: 3}` as version vectors. The second write looks as if it had seen the first.
///
/// # The idea
///
/// The new change is kept apart from what the writer knew: `2` after `{server: 1}`, and `3` after `{server: 1}`. Neither
/// is in the past of the other. Since a past is always complete, one version has seen another exactly if it has seen that
/// one's own change, which is a single look-up.
///
/// A server makes the change with [`VersionVector::increment`] on what it has seen itself, and the version from that and
/// the context that the client sends, which is what the client got with its last read. A version is obsolete for whoever
/// [includes](VersionVector::includes) its dot. [`Siblings`](super::Siblings) does all this, with one vector for
/// all current values of a key; versions like this one are for values that are stored or sent apart from each other.
///
/// A dot and a version vector, in memory and on the wire. Comparing takes two binary searches.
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
    /// Does not include the dot.
    past: VersionVector<I, N>,
}

impl<I: Copy + Ord, const N: usize> Dotted<I, N> {
    /// The version that the change `dot` made, by somebody who had seen `past`.
    ///
    /// `None` if the past includes the change itself. Then the replica has forgotten changes of its own and counts them
    /// again, or the past is made up.
    #[inline]
    #[must_use]
    pub fn new(dot: Dot<I>, past: VersionVector<I, N>) -> Option<Self> {
        (!past.includes(dot)).then_some(Self { dot, past })
    }

    /// The change that made this version.
    #[inline]
    #[must_use]
    pub const fn dot(&self) -> Dot<I> {
        self.dot
    }

    /// What its writer had seen.
    #[inline]
    #[must_use]
    pub const fn past(&self) -> &VersionVector<I, N> {
        &self.past
    }

    /// Which of the two versions replaces the other. Both must be versions of the same data.
    #[inline]
    #[must_use]
    pub fn causality(&self, other: &Self) -> Causality {
        if self.dot == other.dot {
            return Causality::Equal;
        }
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

/// As a pair; a dot in its own past is refused.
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
