//! MD5, for compatibility with programs that place servers and keys by it. It is not used for
//! security.
//!
//! The memcached rings call [`md5`] for each key and for each server's points. The constants, the
//! rotations and the names `a` to `d` are those of RFC 1321.

/// The constants `floor(2^32 * abs(sin(i)))` for `i` from 1 to 64, with one row per round.
const SINES: [[u32; 16]; 4] = [
    [
        0xd76a_a478,
        0xe8c7_b756,
        0x2420_70db,
        0xc1bd_ceee,
        0xf57c_0faf,
        0x4787_c62a,
        0xa830_4613,
        0xfd46_9501,
        0x6980_98d8,
        0x8b44_f7af,
        0xffff_5bb1,
        0x895c_d7be,
        0x6b90_1122,
        0xfd98_7193,
        0xa679_438e,
        0x49b4_0821,
    ],
    [
        0xf61e_2562,
        0xc040_b340,
        0x265e_5a51,
        0xe9b6_c7aa,
        0xd62f_105d,
        0x0244_1453,
        0xd8a1_e681,
        0xe7d3_fbc8,
        0x21e1_cde6,
        0xc337_07d6,
        0xf4d5_0d87,
        0x455a_14ed,
        0xa9e3_e905,
        0xfcef_a3f8,
        0x676f_02d9,
        0x8d2a_4c8a,
    ],
    [
        0xfffa_3942,
        0x8771_f681,
        0x6d9d_6122,
        0xfde5_380c,
        0xa4be_ea44,
        0x4bde_cfa9,
        0xf6bb_4b60,
        0xbebf_bc70,
        0x289b_7ec6,
        0xeaa1_27fa,
        0xd4ef_3085,
        0x0488_1d05,
        0xd9d4_d039,
        0xe6db_99e5,
        0x1fa2_7cf8,
        0xc4ac_5665,
    ],
    [
        0xf429_2244,
        0x432a_ff97,
        0xab94_23a7,
        0xfc93_a039,
        0x655b_59c3,
        0x8f0c_cc92,
        0xffef_f47d,
        0x8584_5dd1,
        0x6fa8_7e4f,
        0xfe2c_e6e0,
        0xa301_4314,
        0x4e08_11a1,
        0xf753_7e82,
        0xbd3a_f235,
        0x2ad7_d2bb,
        0xeb86_d391,
    ],
];

/// The MD5 (RFC 1321) of the concatenated parts, as four little-endian words.
pub(super) fn md5<const PARTS: usize>(parts: [&[u8]; PARTS]) -> [u32; 4] {
    let length = parts
        .iter()
        .fold(0_u64, |sum, part| sum + part.len() as u64);
    let mut state = [0x6745_2301, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
    let mut block = [0; 64];
    let mut filled = 0;

    // The padding is a 1 bit, zeros up to the last eight bytes of a block, and the length in bits.
    for byte in parts.into_iter().flatten().chain(&[0x80]) {
        if let Some(slot) = block.get_mut(filled) {
            *slot = *byte;
        }
        filled += 1;
        if filled == block.len() {
            state = process_block(state, &block);
            block = [0; 64];
            filled = 0;
        }
    }

    // The length needs the last 8 of the 64 bytes. If they are taken, it goes into another block.
    if filled > 56 {
        state = process_block(state, &block);
        block = [0; 64];
    }
    if let Some(last) = block.last_chunk_mut::<8>() {
        *last = length.wrapping_mul(8).to_le_bytes();
    }
    process_block(state, &block)
}

/// MD5's compression function: mixes one block into the state, in four rounds.
fn process_block(state: [u32; 4], block: &[u8; 64]) -> [u32; 4] {
    let mut words = [0; 16];
    for (word, bytes) in words.iter_mut().zip(block.as_chunks::<4>().0) {
        *word = u32::from_le_bytes(*bytes);
    }

    let [first, second, third, fourth] = &SINES;
    let mixed = round::<1, 0>(state, &words, first, [7, 12, 17, 22], |b, c, d| {
        (b & c) | (!b & d)
    });
    let mixed = round::<5, 1>(mixed, &words, second, [5, 9, 14, 20], |b, c, d| {
        (b & d) | (c & !d)
    });
    let mixed = round::<3, 5>(mixed, &words, third, [4, 11, 16, 23], |b, c, d| b ^ c ^ d);
    let mixed = round::<7, 0>(mixed, &words, fourth, [6, 10, 15, 21], |b, c, d| {
        c ^ (b | !d)
    });

    // Add the previous state to the result of the rounds.
    let [a, b, c, d] = mixed;
    let [e, f, g, h] = state;
    [
        a.wrapping_add(e),
        b.wrapping_add(f),
        c.wrapping_add(g),
        d.wrapping_add(h),
    ]
}

/// One round of 16 steps. They take the words from `FIRST` on in strides of `STRIDE`, and cycle
/// through the four rotation amounts.
#[expect(
    clippy::indexing_slicing,
    reason = "the remainders are below 16 and 4, which the compiler sees"
)]
#[inline]
fn round<const STRIDE: usize, const FIRST: usize>(
    state: [u32; 4],
    words: &[u32; 16],
    sines: &[u32; 16],
    rotations: [u32; 4],
    mix: impl Fn(u32, u32, u32) -> u32,
) -> [u32; 4] {
    let [mut a, mut b, mut c, mut d] = state;
    for (step, sine) in sines.iter().enumerate() {
        let word = words[(STRIDE * step + FIRST) % 16];
        let sum = a.wrapping_add(mix(b, c, d)).wrapping_add(*sine);
        let rotated = sum.wrapping_add(word).rotate_left(rotations[step % 4]);
        (a, b, c, d) = (d, b.wrapping_add(rotated), b, c);
    }
    [a, b, c, d]
}
