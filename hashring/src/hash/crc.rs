//! CRC-32, for compatibility with programs that place keys by it.
//!
//! nginx's ring and librdkafka's partitioner use it. The usual implementation has a table of 1 KiB
//! with an entry per byte value. This one looks up nibbles (four bits each), so its table is half
//! as large.

/// The Ethernet polynomial, in reflected bit order.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Each nibble's contribution to the CRC of a 32-bit word, with one row per nibble position. A word
/// takes eight independent lookups, and the table takes 512 bytes.
static NIBBLE_TABLE: [[u32; 16]; 8] = nibble_table();

/// The CRC-32 of Ethernet, zip and PNG, which nginx hashes keys with.
///
/// For nginx's ring in [`ketama`](crate::ketama), the result is the key's
/// [position](crate::Key::position), so use `Key::at(crc32(bytes))`. For any other use,
/// [`xx64`](super::xx64) is faster and more uniform.
///
/// ```
/// use hashring::hash::crc32;
///
/// assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
/// ```
#[inline]
#[must_use]
pub const fn crc32(bytes: &[u8]) -> u32 {
    crc32_continue(0, bytes)
}

/// Extends `previous`, the CRC-32 of some earlier bytes, with `bytes`.
#[must_use]
pub(crate) const fn crc32_continue(previous: u32, bytes: &[u8]) -> u32 {
    let mut crc = !previous;
    let mut rest = bytes;
    while let Some((word, after)) = rest.split_first_chunk::<4>() {
        crc = process_word(crc ^ u32::from_le_bytes(*word));
        rest = after;
    }
    while let Some((byte, after)) = rest.split_first() {
        // `process_word` does 32 bit steps. With the byte at the top of the word, the first 24 only
        // shift it down, and the last 8 process it.
        crc = (crc >> 8) ^ process_word((crc ^ *byte as u32) << 24);
        rest = after;
    }
    !crc
}

/// Returns the CRC register after shifting out all 32 bits of `word`, one bit step at a time. The
/// CRC is linear, so that is the XOR of the contributions of the word's eight nibbles.
#[expect(
    clippy::indexing_slicing,
    reason = "a nibble is below 16, which the compiler can prove"
)]
const fn process_word(word: u32) -> u32 {
    let [a, b, c, d, e, f, g, h] = &NIBBLE_TABLE;
    a[(word & 15) as usize]
        ^ b[(word >> 4 & 15) as usize]
        ^ c[(word >> 8 & 15) as usize]
        ^ d[(word >> 12 & 15) as usize]
        ^ e[(word >> 16 & 15) as usize]
        ^ f[(word >> 20 & 15) as usize]
        ^ g[(word >> 24 & 15) as usize]
        ^ h[(word >> 28) as usize]
}

/// Computes `NIBBLE_TABLE` with the bitwise algorithm.
#[expect(
    clippy::indexing_slicing,
    reason = "evaluated when the crate is compiled"
)]
const fn nibble_table() -> [[u32; 16]; 8] {
    let mut table = [[0; 16]; 8];
    let mut entry = 0_u32;
    while entry < 128 {
        // A word in which only nibble number `entry / 16` is set, to the value `entry % 16`.
        let mut crc = (entry & 15) << (4 * (entry / 16));
        let mut bit = 0;
        while bit < 32 {
            // XOR in the polynomial if the bit that is shifted out is set.
            crc = (crc >> 1) ^ (POLYNOMIAL & (crc & 1).wrapping_neg());
            bit += 1;
        }
        table[(entry / 16) as usize][(entry % 16) as usize] = crc;
        entry += 1;
    }
    table
}
