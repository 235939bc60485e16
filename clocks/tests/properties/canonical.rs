//! The encoding of numbers: its order, and arbitrary input. Composite types have their own tests.

use clocks::{BufferTooSmall, Canonical, DecodeError, WallTime};
use proptest::prelude::*;

/// Checks that a value round-trips, that truncated and extended input is rejected, and that a short
/// buffer is an error. Returns the encoding.
pub(crate) fn round_trip<T: Canonical + PartialEq + core::fmt::Debug>(value: &T) -> Vec<u8> {
    let mut buffer = vec![0; T::LEN_MAX];
    let bytes = value
        .to_bytes(&mut buffer)
        .expect("LEN_MAX is enough")
        .to_vec();
    assert_eq!(T::from_bytes(&bytes).as_ref(), Ok(value));
    for len in 0..bytes.len() {
        assert!(T::from_bytes(&bytes[..len]).is_err(), "{len} of {bytes:?}");
        assert_eq!(value.to_bytes(&mut vec![0; len]), Err(BufferTooSmall));
    }
    let longer = [&bytes[..], &[0]].concat();
    assert_eq!(T::from_bytes(&longer), Err(DecodeError::TooLong));
    bytes
}

/// Checks that the input either is rejected or is the encoding of the decoded value.
pub(crate) fn check_decoding<T: Canonical + PartialEq + core::fmt::Debug>(bytes: &[u8]) {
    if let Ok(value) = T::from_bytes(bytes) {
        assert_eq!(round_trip(&value), bytes);
    }
}

proptest! {
    #[test]
    fn bytes_sort_as_numbers_do(a: u64, b: u64, c: u16, d: u16) {
        prop_assert_eq!(round_trip(&a).cmp(&round_trip(&b)), a.cmp(&b));
        prop_assert_eq!(round_trip(&c).cmp(&round_trip(&d)), c.cmp(&d));
        let (a, b) = (WallTime::from_micros(a), WallTime::from_micros(b));
        prop_assert_eq!(round_trip(&a).cmp(&round_trip(&b)), a.cmp(&b));
    }

    #[test]
    fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..20)) {
        check_decoding::<u8>(&bytes);
        check_decoding::<u128>(&bytes);
        check_decoding::<[u8; 6]>(&bytes);
        check_decoding::<WallTime>(&bytes);
        check_decoding::<core::net::SocketAddrV4>(&bytes);
    }
}
