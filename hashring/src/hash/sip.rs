//! SipHash-2-4, for keys from untrusted clients.
//!
//! This follows the paper `[Aumasson12]`. It is implemented here so that it is a `const fn`, with
//! the same result on every target. The caller passes the result to `Key::new`.

use crate::bits::low_64_bits;

/// SipHash-2-4 with a 64-bit result `[Aumasson12]`. Its output cannot be predicted without
/// `secret`.
///
/// Use it for keys from untrusted clients, so that they cannot concentrate keys on one node. All
/// machines need the same secret, generated at random once. Changing it moves every key.
///
/// ```
/// use hashring::{Key, hash::sip24};
///
/// let secret = [7; 16]; // In production: random, from your configuration.
/// let key = Key::new(sip24(&secret, b"/whatever/they/send"));
/// # assert_ne!(key, Key::new(sip24(&[8; 16], b"/whatever/they/send")));
/// ```
#[must_use]
pub const fn sip24(secret: &[u8; 16], bytes: &[u8]) -> u64 {
    let secret = u128::from_le_bytes(*secret);
    let mut state = State::new(low_64_bits(secret), low_64_bits(secret >> 64));
    let mut rest = bytes;
    while let Some((word, after)) = rest.split_first_chunk::<8>() {
        state = state.absorb(u64::from_le_bytes(*word));
        rest = after;
    }

    // The last word holds the remaining bytes, at most seven. Its top byte is the message length,
    // modulo 256.
    let mut last = (bytes.len() as u64) << 56;
    let mut shift = 0_u32;
    while let Some((byte, after)) = rest.split_first() {
        last |= (*byte as u64) << (shift & 63);
        shift += 8;
        rest = after;
    }
    state.absorb(last).finish()
}

/// The four words of internal state, which the paper calls `v0` to `v3`.
#[derive(Clone, Copy)]
struct State(u64, u64, u64, u64);

impl State {
    const fn new(key_low: u64, key_high: u64) -> Self {
        // The constants are those of the paper: "somepseudorandomlygeneratedbytes" in ASCII.
        Self(
            key_low ^ 0x736f_6d65_7073_6575,
            key_high ^ 0x646f_7261_6e64_6f6d,
            key_low ^ 0x6c79_6765_6e65_7261,
            key_high ^ 0x7465_6462_7974_6573,
        )
    }

    /// Mixes in one word of the message, with the two rounds of SipHash-2-4.
    const fn absorb(self, word: u64) -> Self {
        let Self(a, b, c, d) = self;
        let Self(a, b, c, d) = Self(a, b, c, d ^ word).round().round();
        Self(a ^ word, b, c, d)
    }

    /// Computes the hash, with the four final rounds of SipHash-2-4.
    const fn finish(self) -> u64 {
        let Self(a, b, c, d) = self;
        let Self(a, b, c, d) = Self(a, b, c ^ 0xff, d).round().round().round().round();
        a ^ b ^ c ^ d
    }

    /// One `SipRound`. Each line computes two independent steps.
    const fn round(self) -> Self {
        let Self(a, b, c, d) = self;
        let (a, c) = (a.wrapping_add(b), c.wrapping_add(d));
        let (b, d) = (b.rotate_left(13) ^ a, d.rotate_left(16) ^ c);
        let (a, c) = (a.rotate_left(32).wrapping_add(d), c.wrapping_add(b));
        let (b, d) = (b.rotate_left(17) ^ c, d.rotate_left(21) ^ a);
        Self(a, b, c.rotate_left(32), d)
    }
}
