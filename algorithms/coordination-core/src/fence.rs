//! Fencing tokens: a guard at the resource rejects writes from earlier holders of a lock.
//!
//! # The problem
//!
//! A lease alone cannot keep two processes out of a file. The holder checks its lease and is then
//! paused, by its operating system or a slow network. The lease expires, and another process gets
//! the lock and writes. Then the first one wakes up and writes too. No check on the holder's side
//! can prevent that.
//!
//! # The idea
//!
//! Each grant of a lock carries a [`Token`], and later grants have greater ones. A holder sends its
//! token with each write, and the resource rejects tokens below the greatest that it has seen
//! `[Burrows06]`. This needs no clock.
//!
//! In a read-modify-write, send the token with the read too. Otherwise a late write of the previous
//! holder can land between the two, before the resource has seen the new token.
//!
//! The greatest token must survive a restart of the resource, so a [`Fence`] admits a new token
//! only once it is stored. The stored record is called the [`Mark`].
//!
//! A fence cannot tell that its mark was lost or replaced by an older one, and would let earlier
//! holders pass again. Keep the mark on the same storage as the data, with a checksum, and do not
//! serve if it is damaged. After restoring a resource from a backup, acquire its lock and show the
//! new token to the fence before you accept other requests. One resource has one fence.
//!
//! # Shared locks
//!
//! Each holder of a shared lock has its own token, and all of them must pass. So a token records
//! whether it is shared, and a shared one is compared only with exclusive ones. A fence cannot
//! count: a former shared holder may still pass beside the current ones. If at most three clients
//! may use a resource at once, use three separate locks.
//!
//! # Bounds
//!
//! Each resource needs 32 bytes and one write for each new holder. Calls take constant time.

use core::fmt;
use core::num::NonZeroU64;

/// A fencing token: later grants have greater ones. Send it with every request that is made under
/// the lock.
#[doc(alias("FencingToken", "sequencer"))]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Token(NonZeroU64);

/// Bit 0 of a token: whether other clients can hold the lock at the same time. The bits above it
/// hold the number of the grant.
const SHARED: u64 = 1;

impl Token {
    /// The token with this [`value`](Self::value), or `None` if the value is 0.
    #[inline]
    #[must_use]
    pub const fn new(value: u64) -> Option<Self> {
        match NonZeroU64::new(value) {
            Some(value) => Some(Self(value)),
            None => None,
        }
    }

    /// The token as a number, for sending or storing.
    #[inline]
    #[must_use]
    pub const fn value(self) -> u64 {
        self.0.get()
    }

    /// Whether others may have the lock at the same time.
    #[inline]
    #[must_use]
    pub const fn is_shared(self) -> bool {
        self.value() & SHARED != 0
    }

    /// The token of a grant, counted from 1. `None` if the tokens are exhausted.
    #[cfg(any(feature = "lock", feature = "election"))]
    pub(crate) const fn of_grant(number: u64, is_shared: bool) -> Option<Self> {
        if number > u64::MAX >> 1 {
            return None;
        }
        Self::new(number << 1 | if is_shared { SHARED } else { 0 })
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_shared() { " shared" } else { "" };
        write!(f, "Token({}{kind})", self.value() >> 1)
    }
}

/// The high-water mark that a resource stores: the greatest tokens that it has seen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Mark {
    /// The greatest token of either kind.
    latest: Option<Token>,
    /// The greatest token that was not shared.
    exclusive: Option<Token>,
}

impl Mark {
    /// The empty mark, of a resource that has never been used under a lock.
    #[doc(alias = "empty")]
    pub const BLANK: Self = Self {
        latest: None,
        exclusive: None,
    };

    /// The greatest token that the resource has seen.
    #[inline]
    #[must_use]
    pub const fn latest(self) -> Option<Token> {
        self.latest
    }

    /// The form in which a resource can store it: the greatest token, then the greatest exclusive
    /// one, each as a little-endian `u64` that is 0 if there is none. So [`BLANK`](Self::BLANK) is
    /// all zeros. There is no checksum.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        let [latest, exclusive] =
            [self.latest, self.exclusive].map(|token| token.map_or(0, Token::value));
        (u128::from(exclusive) << 64 | u128::from(latest)).to_le_bytes()
    }

    /// Decodes the output of [`to_bytes`](Self::to_bytes). Returns `None` if no [`Fence`] could
    /// have made such a mark.
    ///
    /// Erased flash (all `0xff`) gives `None`, and so may damaged bytes. Start from
    /// [`BLANK`](Self::BLANK) only if nothing was ever stored: it lets stale holders pass.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 16]) -> Option<Self> {
        let latest = Token::new(u64::from_le_bytes(*bytes.first_chunk()?));
        let exclusive = Token::new(u64::from_le_bytes(*bytes.last_chunk()?));
        // A fence records an exclusive token in both fields, and a shared one only in `latest`.
        let is_possible = match latest {
            Some(token) if token.is_shared() => {
                exclusive.is_none_or(|earlier| !earlier.is_shared() && earlier < token)
            }
            _ => exclusive == latest,
        };
        is_possible.then_some(Self { latest, exclusive })
    }

    /// The field-wise maximum of two marks.
    fn merged(self, other: Self) -> Self {
        Self {
            latest: self.latest.max(other.latest),
            exclusive: self.exclusive.max(other.exclusive),
        }
    }
}

/// A guard that rejects a token once the resource has seen that of a later holder.
///
/// ```
/// use coordination_core::fence::{Fence, Mark, Refused, Token};
///
/// let [paused, present] = [6, 8].map(|value| Token::new(value).unwrap());
/// let mut fence = Fence::restore(Mark::BLANK); // or what was stored
///
/// // The first request under a new token has to wait for a write.
/// let Err(Refused::Unstored(mark)) = fence.admit(present) else { panic!("it is new") };
/// let stored = mark.to_bytes(); // Store these 16 bytes in place of the ones before.
/// assert_eq!(Mark::from_bytes(stored), Some(mark));
/// fence.handle_persisted(mark);
/// assert_eq!(fence.admit(present), Ok(()));
///
/// assert_eq!(fence.admit(paused), Err(Refused::Stale { latest: present }));
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Fence {
    /// The greatest tokens that have arrived, including those that are not stored yet.
    seen: Mark,
    /// The mark in storage.
    stored: Mark,
}

/// Why a request must not be carried out now.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "nothing may be done under this token"]
pub enum Refused {
    /// Another client has acquired the lock since. The sender must acquire it again.
    Stale {
        /// The greatest token that was seen.
        latest: Token,
    },
    /// The token is new. Store this mark, pass it to [`Fence::handle_persisted`], and ask again.
    Unstored(Mark),
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stale { .. } => "another client has acquired the lock since: acquire it again",
            Self::Unstored(_) => "the token is new: store the mark, and ask again",
        })
    }
}

impl core::error::Error for Refused {}

impl Fence {
    /// Restores a fence from the resource's stored mark.
    #[must_use]
    pub const fn restore(stored: Mark) -> Self {
        Self {
            seen: stored,
            stored,
        }
    }

    /// Checks whether a request with this token may be carried out now.
    ///
    /// # Errors
    ///
    /// [`Refused`]. A new token is recorded, which makes earlier ones stale. Otherwise nothing
    /// changed.
    #[inline]
    pub fn admit(&mut self, token: Token) -> Result<(), Refused> {
        // An exclusive token must not be below any other, and a shared one not below an exclusive
        // one.
        let exclusive = (!token.is_shared()).then_some(token);
        let lowest_allowed = exclusive.map_or(self.seen.exclusive, |_| self.seen.latest);
        if let Some(latest) = self.seen.latest
            && Some(token) < lowest_allowed
        {
            return Err(Refused::Stale { latest });
        }

        let required = Mark {
            latest: Some(token),
            exclusive,
        };
        self.seen = self.seen.merged(required);
        // The stored mark must cover this token, or earlier holders could pass after a restart.
        if self.stored.merged(required) == self.stored {
            Ok(())
        } else {
            Err(Refused::Unstored(self.seen))
        }
    }

    /// Reports that a mark is durable. Each mark supersedes the earlier ones, so write them in
    /// order.
    #[inline]
    pub fn handle_persisted(&mut self, mark: Mark) {
        self.stored = self.stored.merged(mark);
        self.seen = self.seen.merged(mark);
    }
}
