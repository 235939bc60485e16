//! Ranges of positions, and their share of the key space.
//!
//! A key's *position* is the high 32 bits of its hash. Rings, tables and partitions all divide
//! these positions into ranges. So a plan can lead from any of them to any other, and data can be
//! copied by range.

use core::fmt;

use crate::Key;

/// A range of [positions](Key::position) of keys, both ends included.
///
/// ```
/// use hashring::{Key, plan::Positions};
///
/// let upper_half = Positions { first: 1 << 31, last: u32::MAX };
/// assert!(upper_half.contains(Key::at(1 << 31)));
/// assert_eq!(upper_half.share().to_string(), "50.00 %");
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Positions {
    /// The first position.
    pub first: u32,
    /// The last position. The range is empty if this is below `first`.
    pub last: u32,
}

impl Positions {
    /// Whether `key` is in this range.
    #[inline]
    #[must_use]
    pub const fn contains(self, key: Key) -> bool {
        self.first <= key.position() && key.position() <= self.last
    }

    /// This range's share of all positions.
    #[inline]
    #[must_use]
    pub const fn share(self) -> Share {
        Share((self.last as u64 + 1).saturating_sub(self.first as u64))
    }
}

/// An exact fraction of the 2^32 positions, and so of the uniformly distributed keys.
///
/// It is displayed as a percentage with two decimals, such as `10.24 %`. Each replica counts
/// separately, so all data with three copies is `300.00 %`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Share(pub(super) u64);

impl Share {
    /// The number of positions.
    #[inline]
    #[must_use]
    pub const fn positions(self) -> u64 {
        self.0
    }

    /// This share of `total`, rounded to nearest with ties upwards.
    ///
    /// Pass 1,000,000 for parts per million, or the number of stored bytes for the expected bytes.
    #[must_use]
    pub fn of(self, total: u64) -> u64 {
        let product = u128::from(self.0) * u128::from(total);
        // Adding 2^31 rounds to nearest. It cannot overflow, because the product is at most
        // (2^64 - 1)^2.
        u64::try_from((product + (1 << 31)) >> 32).unwrap_or(u64::MAX)
    }

    pub(super) const fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hundredths = self.of(10_000);
        write!(f, "{}.{:02} %", hundredths / 100, hundredths % 100)
    }
}
