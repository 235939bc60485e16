use hashring::hash::{crc32, fnv1a64, mix64, sip24, xx64};

/// 00 01 02 .., with a stripe, a word, a half word and single bytes of XXH64.
const MESSAGE: [u8; 47] = {
    let mut message = [0; 47];
    let mut rest = message.as_mut_slice();
    let mut byte = 0;
    while let Some((first, after)) = rest.split_first_mut() {
        *first = byte;
        byte += 1;
        rest = after;
    }
    message
};

const SECRET: [u8; 16] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15];

/// As other programs answer: see `tests/data/hashes.txt`.
pub(super) fn hold() -> bool {
    let message = core::hint::black_box(MESSAGE);
    xx64(0, &message) == 0x0d98_83a0_3e7b_fbb8
        && sip24(&SECRET, &message) == 0xd06c_98cd_5c09_75eb
        && fnv1a64(&message) == 0x615c_1a5a_626d_f9b8
        && crc32(&message) == 0x2f1c_12ce
        && mix64(1) == 0x5692_161d_100b_05e5
}
