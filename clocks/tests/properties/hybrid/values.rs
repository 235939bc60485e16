//! The layout, the encoding and the `serde` form of HLC timestamps.

use clocks::hybrid::{Clock, Persisted, Stamp, Time};
use proptest::prelude::*;

use super::at;
use crate::canonical::{check_decoding, round_trip};

proptest! {
    #[test]
    fn bytes_sort_as_stamps_do(a: (u64, u16), b: (u64, u16), same: bool) {
        let a = Stamp { time: <Time>::from_bits(a.0), id: a.1 };
        let b = Stamp { time: if same { a.time } else { Time::from_bits(b.0) }, id: b.1 };
        prop_assert_eq!(round_trip(&a).cmp(&round_trip(&b)), a.cmp(&b));
        prop_assert_eq!(round_trip(&a.time).cmp(&round_trip(&b.time)), a.time.cmp(&b.time));
    }

    #[test]
    fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
        check_decoding::<Time>(&bytes);
        check_decoding::<Stamp<u16>>(&bytes);
    }

    #[test]
    fn wall_and_logical_parts_recombine(bits: u64) {
        let time = <Time>::from_bits(bits);
        let first = <Time>::first_at(time.wall()).unwrap();
        prop_assert_eq!(first.bits() + time.logical(), bits);
        prop_assert_eq!((first.wall(), first.logical()), (time.wall(), 0));
    }
}

#[test]
fn time_and_stamp_have_these_bytes() {
    // 2026-01-01 in UTC, the sixth event of its microsecond.
    let time = <Time>::from_bits((1_767_225_600_000_000 << 12) | 5);
    assert_eq!(
        (time.wall(), time.logical()),
        (at(1_767_225_600_000_000), 5)
    );
    let bytes = [0x64, 0x74, 0x84, 0x62, 0x04, 0x00, 0x00, 0x05];
    assert_eq!(round_trip(&time), bytes);
    let stamp = Stamp { time, id: *b"node" };
    assert_eq!(round_trip(&stamp), [&bytes[..], b"node"].concat());
}

#[test]
fn sizes_are_as_documented() {
    assert_eq!(size_of::<Time>(), 8);
    assert_eq!(size_of::<Stamp<u64>>(), 16);
    assert_eq!(size_of::<Clock>(), 24);
    assert_eq!(size_of::<Persisted>(), 72);
}

#[cfg(feature = "serde")]
#[test]
fn time_is_a_plain_number_in_every_format() {
    let stamp = Stamp {
        time: <Time>::from_bits(300),
        id: 7_u8,
    };
    let mut buffer = [0; 8];
    let bytes = postcard::to_slice(&stamp, &mut buffer).unwrap();
    assert_eq!(bytes, [0xac, 0x02, 7]);
    assert_eq!(postcard::from_bytes(bytes), Ok(stamp));
}
