//! The fingerprint of a range: two sums that identify the key if only one key differs.
//!
//! Each key has a hash `g`, and a hash `h` of key and digest together. A summary is `Σ h` and
//! `Σ h·g`, modulo 2^64. If two ranges differ in one key, the first sums differ by some `d` and the
//! second by `d·g`. One pass over the keys finds the `g` that fits. This works for a missing key
//! and for a changed digest alike.
//!
//! The code calls `g` the key's *weight*. A *digest* is the hash of a key's value. The two sides of
//! a reconciliation exchange summaries, and `scan.rs` compares them.

use clocks::Jitter;

/// The fingerprint of a set of keys with their digests. The order of insertion does not matter.
///
/// A store can keep one up to date at each write, and return it from
/// [`Store::summary`](super::Store::summary).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Summary {
    /// `Σ h` in the module's notation.
    pub(super) sum: u64,
    /// `Σ h·g` in the module's notation.
    pub(super) weighted: u64,
}

impl Summary {
    /// The summary of no keys.
    pub const EMPTY: Self = Self {
        sum: 0,
        weighted: 0,
    };

    /// The summary of one key, given the digest of its value.
    #[inline]
    #[must_use]
    pub fn of(key: &[u8], value: u64) -> Self {
        Self::from_weight(digest(key), value)
    }

    /// The summary of one key, given the key's hash `weight` and the digest of its value.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(super) fn from_weight(weight: u64, value: u64) -> Self {
        let sum = mix(weight.wrapping_add(mix(value)));
        let weighted = sum.wrapping_mul(weight);
        Self { sum, weighted }
    }

    /// The summary of the union of two disjoint sets of keys.
    #[inline]
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            sum: self.sum.wrapping_add(other.sum),
            weighted: self.weighted.wrapping_add(other.weighted),
        }
    }

    /// This summary without the keys of `other`.
    #[inline]
    #[must_use]
    pub const fn minus(self, other: Self) -> Self {
        Self {
            sum: self.sum.wrapping_sub(other.sum),
            weighted: self.weighted.wrapping_sub(other.weighted),
        }
    }

    /// Whether this difference of two summaries comes from the key with this hash alone.
    #[inline]
    pub(super) fn is_explained_by(self, weight: u64) -> bool {
        self.sum.wrapping_mul(weight) == self.weighted
    }
}

/// A hash of bytes, for the digest of a value. It is the same on every CPU and in every release. It
/// is not cryptographic.
#[cfg_attr(target_pointer_width = "32", inline(never))]
#[cfg_attr(not(target_pointer_width = "32"), inline)]
#[must_use]
pub fn digest(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let mut state = 0;
    for word in words {
        state = mix(state ^ u64::from_be_bytes(*word));
    }
    // The leading 1 distinguishes tails that differ only in their leading zeros.
    let last = rest
        .iter()
        .fold(1, |last, byte| last << 8 | u64::from(*byte));
    mix(state ^ last)
}

/// SplitMix64: a permutation in which every bit depends on all others.
#[cfg_attr(target_pointer_width = "32", inline(never))]
#[cfg_attr(not(target_pointer_width = "32"), inline)]
fn mix(number: u64) -> u64 {
    Jitter::new(number).next_u64()
}
