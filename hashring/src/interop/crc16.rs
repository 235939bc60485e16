//! CRC-16/XMODEM, with which Redis Cluster hashes keys.
//!
//! Its polynomial x^16 + x^12 + x^5 + 1 is so sparse that a few shifts process a byte. A 64-bit
//! host instead looks up eight bytes at a time, in 4 KiB of tables.

/// The CRC of each byte when 7, 6, and so on down to 0 zeros follow it.
static TABLES: [[u16; 256]; 8] = tables();

pub(super) fn crc16(bytes: &[u8]) -> u16 {
    let (words, rest) = match cfg!(target_pointer_width = "64") {
        true => bytes.as_chunks(),
        false => (&[][..], bytes),
    };
    let crc = words.iter().fold(0, after_word);
    rest.iter().fold(crc, |crc, byte| after_byte(crc, *byte))
}

const fn after_byte(crc: u16, byte: u8) -> u16 {
    let top_byte = (crc >> 8) ^ byte as u16;
    let quotient = top_byte ^ (top_byte >> 4);
    (crc << 8) ^ (quotient << 12) ^ (quotient << 5) ^ quotient
}

/// The CRC is linear, so it is the XOR of what each byte contributes.
#[expect(
    clippy::indexing_slicing,
    reason = "a table has an entry for each byte"
)]
fn after_word(crc: u16, word: &[u8; 8]) -> u16 {
    let [first, second, ..] = word;
    let [high, low] = crc.to_be_bytes();
    let mut word = *word;
    [word[0], word[1]] = [first ^ high, second ^ low];
    let entries = TABLES.iter().zip(word);
    entries.fold(0, |sum, (table, byte)| sum ^ table[usize::from(byte)])
}

#[expect(
    clippy::indexing_slicing,
    reason = "evaluated when the crate is compiled"
)]
const fn tables() -> [[u16; 256]; 8] {
    let mut tables = [[0; 256]; 8];
    let mut byte = 0_u8;
    loop {
        let mut crc = after_byte(0, byte);
        let mut table = tables.len();
        while table > 0 {
            table -= 1;
            tables[table][byte as usize] = crc;
            crc = after_byte(crc, 0);
        }
        if byte == u8::MAX {
            return tables;
        }
        byte += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_agree_with_shifts_at_every_length() {
        assert_eq!(crc16(b"123456789"), 0x31c3);
        let bytes: [u8; 2_048] = core::array::from_fn(|at| (at / 8 + at % 8 * 37).to_le_bytes()[0]);
        let mut crc = 0;
        for (at, byte) in bytes.iter().enumerate() {
            crc = after_byte(crc, *byte);
            assert_eq!(crc16(&bytes[..=at]), crc, "{at}");
        }
    }
}
