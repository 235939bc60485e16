//! Stable hash functions: xxHash64, SipHash-2-4, FNV-1a and CRC-32.
//!
//! # The problem
//!
//! Two machines agree on who serves a key only if they make the same number of it. `core::hash` does not promise that: what a
//! `Hasher` returns may differ from one release of the compiler to the next, and what a type feeds into it differs with the
//! width and the byte order of the processor. So a server and a microcontroller would ask different nodes for one key.
//!
//! The functions here take bytes, have a name under which other languages know them, and give the same result on every
//! processor, at run time as in a constant.
//!
//! # Which one
//!
//! | function | for |
//! |---|---|
//! | [`xx64`] | keys that are bytes; what [`Key::of`](crate::Key::of) takes |
//! | [`mix64`] | keys that are numbers; what [`Key::number`](crate::Key::number) takes |
//! | [`sip24`] | keys that strangers choose |
//! | [`fnv1a64`] | agreeing with others who use it, and the smallest program |
//! | [`crc32`] | agreeing with nginx ([`ketama`](crate::ketama)) |
//!
//! Whoever knows the function can make as many keys as he likes that fall to one node, and so overload it. Only [`sip24`] with
//! a secret that all your machines share, and nobody else, prevents that; a secret seed of [`xx64`] does not.
//!
//! # What it does not do
//!
//! None of these is a cryptographic digest: two inputs with the same result can be found for all of them, for [`sip24`] by
//! whoever has the secret. Keys that hash alike are served by the same node, which is harmless.

mod crc;
mod fnv;
mod sip;
mod xx;

pub use crc::crc32;
pub(crate) use crc::crc32_on;
pub use fnv::fnv1a64;
pub use sip::sip24;
pub use xx::xx64;

/// What SplitMix64 adds to its state from one number to the next `[Steele14]`.
pub(crate) const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// The finaliser of SplitMix64: every bit of the result depends on every bit of `number`, and different numbers give
/// different results `[Steele14]`.
///
/// 0 stays 0.
///
/// ```
/// use hashring::hash::mix64;
///
/// assert_eq!(mix64(1), 0x5692_161d_100b_05e5);
/// ```
#[inline]
#[must_use]
pub const fn mix64(number: u64) -> u64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
