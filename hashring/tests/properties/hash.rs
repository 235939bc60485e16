//! Hash functions against the results of other implementations, for each input length.

use hashring::hash::{crc32, fnv1a64, mix64, sip24, xx64};
use hashring::ketama::{Memcached, Nginx, Program};
use proptest::prelude::*;

/// The results of well-known implementations, recorded by the script in the same folder. Up to
/// length 63, the third column is the table that the authors of SipHash publish.
const ANSWERS: &str = include_str!("../data/hashes.txt");

/// `00 01 02 ..` and `ff fe fd ..`.
fn messages(length: u8) -> (Vec<u8>, Vec<u8>) {
    (
        (0..length).collect(),
        (0..length).map(|byte| !byte).collect(),
    )
}

/// The line that [`ANSWERS`] should have for this length.
fn line(length: u8) -> String {
    let (up, down) = messages(length);
    let (secret, other_secret) = (
        core::array::from_fn(|i| i as u8),
        core::array::from_fn(|i| !(i as u8)),
    );
    format!(
        "{length} {:016x} {:016x} {:016x} {:016x} {:016x} {:08x} {:08x}",
        xx64(0, &up),
        xx64(u64::MAX, &down),
        sip24(&secret, &up),
        sip24(&other_secret, &down),
        fnv1a64(&down),
        crc32(&down),
        Memcached::position(&down).swap_bytes(),
    )
}

#[test]
fn every_length_hashes_as_in_other_programs() {
    let answers: Vec<&str> = ANSWERS
        .lines()
        .filter(|line| !line.starts_with('#'))
        .collect();
    assert_eq!(answers.len(), 101);
    for (length, answer) in (0..).zip(answers) {
        assert_eq!(line(length), answer);
    }
}

/// The first results of SplitMix64 from the seed 1234567, which many libraries are tested with.
#[test]
fn mix64_makes_the_numbers_of_splitmix64() {
    let expected = [
        6_457_827_717_110_365_317,
        3_203_168_211_198_807_973,
        9_817_491_932_198_370_423,
        4_593_380_528_125_082_431,
        16_408_922_859_458_223_821,
    ];
    let mut state = 1_234_567_u64;
    for expected in expected {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        assert_eq!(mix64(state), expected);
    }
}

#[test]
fn all_are_the_same_in_a_constant() {
    const BYTES: &[u8] = b"a key that has more than thirty-two bytes";
    const HASHES: (u64, u64, u64, u32) = (
        xx64(5, BYTES),
        sip24(&[9; 16], BYTES),
        fnv1a64(BYTES),
        crc32(BYTES),
    );
    let bytes = std::hint::black_box(BYTES);
    assert_eq!(
        HASHES,
        (
            xx64(5, bytes),
            sip24(&[9; 16], bytes),
            fnv1a64(bytes),
            crc32(bytes)
        )
    );
}

/// With the feature `std` a lookup has another implementation, whose method depends on the length.
#[test]
fn a_lookup_has_the_same_crc32_at_every_length() {
    let bytes = Vec::from_iter((0..600).flat_map(|word| mix64(word).to_le_bytes()));
    for len in (0..600).chain([2_047, 2_048, 4_099]) {
        let key = &bytes[len % 17..][..len];
        assert_eq!(Nginx::position(key), crc32(key), "{len} bytes");
    }
}

proptest! {
    /// Compares with a bitwise polynomial division.
    #[test]
    fn crc32_is_the_remainder_of_a_division(bytes: Vec<u8>) {
        let mut remainder = u32::MAX;
        for byte in &bytes {
            remainder ^= u32::from(*byte);
            for _ in 0..8 {
                let odd = remainder & 1 == 1;
                remainder >>= 1;
                if odd {
                    remainder ^= 0xedb8_8320;
                }
            }
        }
        prop_assert_eq!(crc32(&bytes), !remainder);
    }

    #[test]
    fn alignment_does_not_matter(bytes in prop::collection::vec(any::<u8>(), 0..80), offset in 0_usize..16) {
        let moved = [vec![0; offset], bytes.clone()].concat();
        prop_assert_eq!(xx64(3, &bytes), xx64(3, &moved[offset..]));
        prop_assert_eq!(sip24(&[3; 16], &bytes), sip24(&[3; 16], &moved[offset..]));
    }
}
