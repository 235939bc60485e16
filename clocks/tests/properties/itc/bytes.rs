//! The encoding of stamps, and invalid input.

use clocks::itc::{Events, Stamp};
use clocks::{Canonical, DecodeError};
use proptest::prelude::*;

use crate::canonical::{check_decoding, round_trip};

/// Packs a string of bits into bytes, padded with zeros.
fn bits(text: &str) -> Vec<u8> {
    let bits: Vec<char> = text.chars().filter(|bit| *bit != ' ').collect();
    let byte = |bits: &[char]| {
        let bits: String = bits.iter().collect();
        u8::from_str_radix(&format!("{bits:0<8}"), 2).unwrap()
    };
    bits.chunks(8).map(byte).collect()
}

#[test]
fn bytes_of_known_stamps() {
    let mut a = Stamp::<4>::seed();
    assert_eq!(round_trip(&a), [0b0100_0000, 0]);
    let b = a.fork().unwrap();
    // One id owns the left child of the root, and the other owns the right.
    assert_eq!(
        round_trip(&a),
        [bits("10 1  0 0"), bits("0 00000")].concat()
    );
    assert_eq!(
        round_trip(&b),
        [bits("10 0  0 1"), bits("0 00000")].concat()
    );
    for _ in 0..9 {
        a.event().unwrap();
    }
    // The zigzag encoding of +9 is 18, which has the groups 2 and 1. That of -9 is 17.
    let events = bits("10 10010 00001  0 10001 00001");
    assert_eq!(round_trip(a.peek()), events);
}

/// The intermediate result of this join has four leaves.
#[test]
fn only_the_result_of_a_join_has_to_fit() {
    let events = |text| Events::<3>::from_bytes(&bits(text)).unwrap();
    let a = events("110 00010  0 00010  0 01110");
    let b = events("10 00000  10 00110  0 00010");
    assert_eq!(
        format!("{a:?} {b:?}"),
        "Events(((1, 2), 9)) Events((0, (3, 4)))"
    );
    let mut joined = a.clone();
    assert_eq!(joined.join(&b), Ok(()));
    assert_eq!(joined, a);
}

#[test]
fn sizes_are_as_documented() {
    let within = |leaves: usize, size: usize| (11 * leaves..=11 * leaves + 30).contains(&size);
    assert!(within(1, size_of::<Stamp<1>>()));
    assert!(within(9, size_of::<Stamp<9>>()));
    assert!(within(256, size_of::<Stamp<256>>()));
    assert_eq!(size_of::<Stamp<8>>(), 104);
    assert_eq!((Stamp::<8>::LEN_MAX, Events::<8>::LEN_MAX), (85, 82));
}

#[test]
fn non_canonical_input_is_rejected() {
    let refused = |text: &str| Events::<2>::from_bytes(&bits(text)).unwrap_err();
    assert_eq!(refused(""), DecodeError::TooShort);
    // A node with two equal leaves, and an overlong number.
    assert_eq!(refused("10 00010  0 00000"), DecodeError::NotCanonical);
    assert_eq!(refused("0 10001 00000"), DecodeError::NotCanonical);
    let groups = |count| format!("0 {} 00001", "10000 ".repeat(count));
    assert!(Events::<2>::from_bytes(&bits(&groups(15))).is_ok());
    assert_eq!(refused(&groups(16)), DecodeError::NotCanonical);
    // Padding that is not zero.
    assert_eq!(refused("0 00001 01"), DecodeError::NotCanonical);
    // Three leaves, and more leaves than any capacity.
    assert_eq!(
        refused("110 00001  0 00000  0 00001"),
        DecodeError::Capacity
    );
    assert_eq!(refused(&"1".repeat(800)), DecodeError::Capacity);
    // A stamp that owns nothing.
    assert_eq!(
        Stamp::<2>::from_bytes(&[0, 0]),
        Err(DecodeError::NotCanonical)
    );
}

proptest! {
    #[test]
    fn any_bytes_are_a_stamp_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
        check_decoding::<Events<3>>(&bytes);
        check_decoding::<Events<16>>(&bytes);
        check_decoding::<Stamp<3>>(&bytes);
        check_decoding::<Stamp<16>>(&bytes);
    }
}

#[cfg(feature = "serde")]
#[test]
fn serde_makes_no_invalid_stamp() {
    let mut a = Stamp::<4>::seed();
    let mut b = a.fork().unwrap();
    a.receive(b.send().unwrap()).unwrap();
    let mut buffer = [0; 64];
    let bytes = postcard::to_slice(&a, &mut buffer).unwrap();
    assert_eq!(postcard::from_bytes(bytes), Ok(a));

    let refused = |leaves: &[(u8, u64)]| {
        let mut buffer = [0; 64];
        let bytes = postcard::to_slice(leaves, &mut buffer).unwrap();
        postcard::from_bytes::<Events<3>>(bytes).is_err()
    };
    assert!(!refused(&[(1, 5), (0, 4)]));
    assert!(refused(&[]));
    assert!(refused(&[(1, 5)]));
    assert!(refused(&[(1, 5), (0, 5)]));
    assert!(refused(&[(1, 5), (0, 4), (0, 3)]));
    assert!(refused(&[(1, 5), (1, 4), (1, 3), (0, 2)]));
    let empty_id = postcard::to_slice(&([(0, false)].as_slice(), Events::<4>::new()), &mut buffer);
    assert!(postcard::from_bytes::<Stamp<4>>(empty_id.unwrap()).is_err());
}
