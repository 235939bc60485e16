//! CRC-32, for compatibility with programs that place keys by it.

/// The Ethernet polynomial, in reflected bit order.
const POLYNOMIAL: u32 = 0xedb8_8320;

/// Each nibble's contribution to the CRC of a 32-bit word, with one row per nibble position. A word
/// takes eight independent lookups, and the table takes 512 bytes.
static NIBBLE_TABLE: [[u32; 16]; 8] = nibble_table();

/// The CRC-32 of Ethernet, zip and PNG, which nginx hashes keys with.
///
/// Its result is a [position](crate::Key::position), so `Key::at(crc32(bytes))` is the key for
/// [`ketama`](crate::ketama). For any other use, [`xx64`](super::xx64) is faster and more uniform.
///
/// ```
/// use hashring::hash::crc32;
///
/// assert_eq!(crc32(b"123456789"), 0xcbf4_3926);
/// ```
#[inline]
#[must_use]
pub const fn crc32(bytes: &[u8]) -> u32 {
    crc32_on(0, bytes)
}

/// Continues the CRC-32 `before` with `bytes`.
#[must_use]
pub(crate) const fn crc32_on(before: u32, bytes: &[u8]) -> u32 {
    let mut crc = !before;
    let mut rest = bytes;
    while let Some((word, after)) = rest.split_first_chunk::<4>() {
        crc = after_word(crc ^ u32::from_le_bytes(*word));
        rest = after;
    }
    while let Some((byte, after)) = rest.split_first() {
        // Put the byte at the top of a word, where it has only 8 bit steps left.
        crc = (crc >> 8) ^ after_word((crc ^ *byte as u32) << 24);
        rest = after;
    }
    !crc
}

#[expect(
    clippy::indexing_slicing,
    reason = "a nibble is below 16, which the compiler can prove"
)]
const fn after_word(word: u32) -> u32 {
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

#[expect(
    clippy::indexing_slicing,
    reason = "evaluated when the crate is compiled"
)]
const fn nibble_table() -> [[u32; 16]; 8] {
    let mut table = [[0; 16]; 8];
    let mut entry = 0_u32;
    while entry < 128 {
        let mut crc = (entry & 15) << (4 * (entry / 16));
        let mut bit = 0;
        while bit < 32 {
            crc = (crc >> 1) ^ (POLYNOMIAL & (crc & 1).wrapping_neg());
            bit += 1;
        }
        table[(entry / 16) as usize][(entry % 16) as usize] = crc;
        entry += 1;
    }
    table
}
