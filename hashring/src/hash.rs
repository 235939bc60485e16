//! Stable hash functions: xxHash64, SipHash-2-4, FNV-1a and CRC-32.
//!
//! Two machines agree on a key's owner only if they compute the same hash. `core::hash` does not
//! guarantee that: a `Hasher`'s output may change between compiler releases, and the bytes that a
//! type feeds into it depend on the target's word size and endianness.
//!
//! These functions hash bytes, have standard names under which other languages implement them, and
//! give the same result on every target, both at run time and in constants.
//!
//! | function | use it for |
//! |---|---|
//! | [`xx64`] | byte strings; [`Key::of`](crate::Key::of) uses it |
//! | [`mix64`] | integers; [`Key::number`](crate::Key::number) uses it |
//! | [`sip24`] | keys from untrusted clients |
//! | [`fnv1a64`] | compatibility with other programs, and the smallest code |
//! | [`crc32`] | compatibility with nginx ([`ketama`](crate::ketama)) |
//!
//! # Security
//!
//! An attacker who knows the function can generate any number of keys for one node, and so overload
//! it. Only [`sip24`], with a secret that only your machines share, prevents that. A secret seed
//! for [`xx64`] does not.
//!
//! None of these is a cryptographic digest. Collisions can be found for all of them, although for
//! [`sip24`] only with the secret. Colliding keys have the same owner, which is harmless.

mod crc;
mod fnv;
mod sip;
mod xx;

pub use crc::crc32;
pub(crate) use crc::crc32_continue;
// The CRC-32 of a lookup. `crc32` is `const`, so it cannot use the CPU's special instructions.
#[cfg(not(feature = "std"))]
pub(crate) use crc::crc32 as crc32_of_key;
#[cfg(feature = "std")]
pub(crate) use crc32fast::hash as crc32_of_key;
pub use fnv::fnv1a64;
pub use sip::sip24;
pub use xx::xx64;

/// The state increment of SplitMix64 `[Steele14]`.
pub(crate) const SPLITMIX_INCREMENT: u64 = 0x9e37_79b9_7f4a_7c15;

/// The finaliser of SplitMix64 `[Steele14]`: a bijection in which every output bit depends on every
/// input bit.
///
/// It maps 0 to 0.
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
