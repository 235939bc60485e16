//! Integer helpers: splitting words, and range reduction.

/// Maps the 32-bit hash `drawn` to `0..whole`, or to 0 if `whole` is 0.
///
/// This multiply-and-shift replaces a remainder. It needs no division, and is as uniform as
/// possible.
#[inline]
pub(crate) const fn part(whole: u32, drawn: u32) -> u32 {
    halves(whole as u64 * drawn as u64).0
}

/// The high and the low 32 bits.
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
pub(crate) const fn low(number: u128) -> u64 {
    number as u64
}
