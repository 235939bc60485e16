//! The Redis Cluster hash slot of a key, fast enough to be computed for every access in a shard.
//!
//! The slot is the key's CRC-16 modulo 16,384. If the key has a *hash tag*, a part between `{` and
//! `}`, only that part is hashed.
//!
//! `hashring` computes the same slot without tables, for small devices. Here 8 KiB of tables
//! process eight bytes at a time (slicing-by-8). The same pass detects a `{`, so a key without a
//! hash tag is read only once.

use hashring::handoff::Slots;
use hashring::interop::redis::{SLOTS, hash_tag};

/// Every slot.
pub const ALL_SLOTS: Slots = Slots {
    first: 0,
    last: SLOTS - 1,
};

/// The number of bytes that are processed at a time.
const STRIDE: usize = 8;
/// The bits of a table entry that hold the CRC. The higher bits flag a `{`.
const CRC_MASK: u32 = 0xffff;

/// Row `n` has the CRC-16/XMODEM of each byte followed by `n` zeros. The entry for `{` also has bit
/// `16 + n` set. Each row has its own bit, so that two braces do not cancel out under XOR.
static TABLES: [[u32; 256]; STRIDE] = {
    let mut tables = [[0; 256]; STRIDE];
    let mut byte = 0;
    while byte < 256 {
        let mut crc = byte << 8;
        let mut bit = 0;
        while bit < 8 * STRIDE {
            // One step of the division by the polynomial. Every eighth step completes a row.
            crc = (crc << 1) ^ ((crc >> 15) * 0x1_1021);
            tables[bit / 8][byte as usize] = crc | ((byte == b'{' as u32) as u32) << (16 + bit / 8);
            bit += 1;
        }
        byte += 1;
    }
    tables
};

/// The slot of a key, as `CLUSTER KEYSLOT` gives it.
pub fn slot_of(key: &[u8]) -> u16 {
    match checksum(key) {
        crc @ ..=CRC_MASK => crc as u16 % SLOTS,
        _ => slot_of_tagged(key),
    }
}

/// The slow path, for a key that contains a `{` and so may have a hash tag.
#[inline(never)]
fn slot_of_tagged(key: &[u8]) -> u16 {
    (checksum(hash_tag(key).unwrap_or(key)) & CRC_MASK) as u16 % SLOTS
}

/// Returns the CRC of `bytes` in the low 16 bits. A higher bit is set if they contain a `{`.
#[inline(always)]
fn checksum(bytes: &[u8]) -> u32 {
    let lookup = |bytes: &[u8]| {
        let rows = bytes.iter().rev().zip(&TABLES);
        rows.fold(0, |sum, (byte, row)| sum ^ row[usize::from(*byte)])
    };

    // The CRC starts at 0, so the bytes that do not fill a word are simplest to process first.
    let (head, words) = bytes.as_rchunks::<STRIDE>();
    let mut crc = lookup(head);
    let mut brace_bits = crc;
    for word in words {
        // The CRC so far acts as if it were XORed into the first two bytes of the word.
        let high = (crc >> 8 & 0xff) as usize;
        let low = (crc & 0xff) as usize;
        let sum = lookup(word);

        // Take the brace bits only from the key's bytes: `high` or `low` may equal `{` by chance.
        brace_bits |= sum;
        crc = sum ^ TABLES[STRIDE - 1][high] ^ TABLES[STRIDE - 2][low];
    }
    (crc & CRC_MASK) | (brace_bits & !CRC_MASK)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_tables_agree_with_the_plain_function(
            key in vec(prop_oneof![12 => any::<u8>(), 1 => Just(b'{'), 1 => Just(b'}')], 0..40),
        ) {
            prop_assert_eq!(super::slot_of(&key), hashring::interop::redis::slot(&key));
        }
    }
}
