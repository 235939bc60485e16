//! Integer helpers for hashes: splitting a word into halves, and reducing a hash to a range.
//!
//! The crate denies truncating casts, so intended truncations go through these functions.

/// Maps the 32-bit `hash` to `0..bound`, or to 0 if `bound` is 0.
///
/// This multiply-and-shift is as uniform as `hash % bound`, and needs no division.
#[inline]
pub(crate) const fn uniform_below(bound: u32, hash: u32) -> u32 {
    halves(bound as u64 * hash as u64).0
}

/// Splits a number into its high and its low 32 bits, in that order.
#[inline]
#[expect(
    clippy::cast_possible_truncation,
    reason = "each half of 64 bits has 32"
)]
pub(crate) const fn halves(number: u64) -> (u32, u32) {
    ((number >> 32) as u32, number as u32)
}

/// The low 64 bits.
#[inline]
#[expect(clippy::cast_possible_truncation, reason = "truncation is intended")]
pub(crate) const fn low_64_bits(number: u128) -> u64 {
    number as u64
}
