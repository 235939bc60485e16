//! NTP packets, timestamps, exchanges and the clock filter.

use std::time::SystemTime;

use clocks::sync::ntp::{
    Assumptions, Exchange, Header, Kiss, Leap, Nonces, Packet, Refusal, Short, Timestamp,
};
use clocks::{Canonical, Duration, Instant, WallTime};
use proptest::prelude::*;

use crate::canonical::{check_decoding, round_trip};
use crate::sync::path_in_micros;

mod exchange;
mod filter;

/// 1 January 1970, and the era rollover on 7 February 2036 at 06:28:16.
const UNIX_EPOCH: u64 = 2_208_988_800 << 32;
const ROLLOVER: u64 = 2_085_978_496_000_000;

/// A correct server's response to this request.
pub(super) fn answer(question: &Packet, heard: Timestamp, answered: Timestamp) -> Packet {
    Packet {
        header: Header::server(Leap::NoWarning),
        stratum: 2,
        precision: -25,
        origin: question.transmit,
        receive: heard,
        transmit: answered,
        ..Packet::default()
    }
}

#[test]
fn request_has_golden_bytes() {
    let exchange = Exchange::new(
        Instant::from_micros(77),
        Timestamp::from_bits(0x0123_4567_89ab_cdef),
    );
    let mut bytes = [0; 48];
    bytes[0] = 0x23;
    bytes[40..].copy_from_slice(&[0x01, 0x23, 0x45, 0x67, 0x89, 0xab, 0xcd, 0xef]);
    assert_eq!(exchange.question().encode(), bytes);
    assert_eq!(round_trip(&exchange.question()), bytes);
}

/// A response captured from chronyd 4.3 on a loopback interface.
#[test]
fn answer_of_a_real_server_is_read() {
    let bytes = [
        0x24, 0x08, 0x00, 0xe6, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x7f, 0x7f, 0x01,
        0x01, 0xee, 0xce, 0xf8, 0x94, 0x23, 0xf5, 0xe5, 0x38, 0x01, 0x23, 0x45, 0x67, 0x89, 0xab,
        0xcd, 0xef, 0xee, 0xce, 0xf8, 0x95, 0xaa, 0xd6, 0x7a, 0x31, 0xee, 0xce, 0xf8, 0x95, 0xaa,
        0xda, 0xb7, 0xc4,
    ];
    let packet = Packet::from_bytes(&bytes).unwrap();
    let expected = Packet {
        header: Header::server(Leap::NoWarning),
        stratum: 8,
        precision: -26,
        reference_id: [127, 127, 1, 1],
        reference: Timestamp::from_bits(0xeece_f894_23f5_e538),
        origin: Timestamp::from_bits(0x0123_4567_89ab_cdef),
        receive: Timestamp::from_bits(0xeece_f895_aad6_7a31),
        transmit: Timestamp::from_bits(0xeece_f895_aada_b7c4),
        ..Packet::default()
    };
    assert_eq!(packet, expected);
    assert_eq!(packet.encode(), bytes);
    // 18 December 2026, 00:11:01.
    let wall = packet.receive.wall(Assumptions::default().pivot);
    assert_eq!(wall.as_micros(), 1_797_552_661_667_335);
}

#[test]
fn first_byte_is_leap_version_and_mode() {
    for byte in 0..=u8::MAX {
        let mut bytes = [0; 48];
        bytes[0] = byte;
        let header = Packet::from_bytes(&bytes).unwrap().header;
        assert_eq!(header.version(), byte / 8 % 8);
        assert_eq!(header.is_server(), byte % 8 == 4);
        if header.version() == 4 && header.is_server() {
            assert_eq!(header, Header::server(header.leap()));
        }
    }
}

#[test]
fn known_times_have_known_timestamps() {
    assert_eq!(Timestamp::at(WallTime::EPOCH).to_bits(), UNIX_EPOCH);
    assert_eq!(Timestamp::at(WallTime::from_micros(ROLLOVER)).to_bits(), 0);
    let before = Timestamp::at(WallTime::from_micros(ROLLOVER - 1));
    assert_eq!(before.to_bits() >> 32, 0xffff_ffff);
}

/// A client that ignores eras reports the year 1900 after 7 February 2036.
#[test]
fn timestamps_are_continuous_across_the_era_rollover() {
    let pivot = Assumptions::default().pivot;
    let before = Timestamp::at(WallTime::from_micros(ROLLOVER - 500_000));
    let after = Timestamp::at(WallTime::from_micros(ROLLOVER + 500_000));
    assert_eq!(after.since(before), Some(Duration::from_secs(1)));
    assert_eq!(before.since(after), None);
    assert_eq!(before.wall(pivot).as_micros(), ROLLOVER - 500_000);
    assert_eq!(after.wall(pivot).as_micros(), ROLLOVER + 500_000);
}

#[test]
fn short_lengths_round_up() {
    assert_eq!(Short::from_bits(0).duration(), Duration::ZERO);
    assert_eq!(Short::from_bits(1).duration(), Duration::from_micros(16));
    assert_eq!(Short::from_bits(1 << 16).duration(), Duration::from_secs(1));
    assert_eq!(
        Short::from_bits(u32::MAX).duration(),
        Duration::from_micros(65_535_999_985)
    );
}

#[test]
fn nonces_are_distinct_and_never_zero() {
    let mut nonces = Nonces::new([1, 2]);
    let mut drawn: Vec<_> = (0..10_000).map(|_| nonces.draw().to_bits()).collect();
    drawn.sort_unstable();
    drawn.dedup();
    assert_eq!(drawn.len(), 10_000);
    assert!(drawn[0] > 0);
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    let mut others = Nonces::new([1, now.unwrap().as_micros() as u64]);
    assert!(drawn.binary_search(&others.draw().to_bits()).is_err());
    assert_eq!(format!("{nonces:?}"), "Nonces { drawn: 10000, .. }");
}

proptest! {
    #[test]
    fn wall_time_round_trips_within_136_years_of_the_pivot(pivot in 0..u64::MAX / 2, later in 0..4_294_967_295_000_000u64) {
        let wall = WallTime::from_micros(pivot + later);
        prop_assert_eq!(Timestamp::at(wall).wall(WallTime::from_micros(pivot)), wall);
        round_trip(&Timestamp::at(wall));
    }

    #[test]
    fn any_timestamp_has_a_time_after_any_pivot(bits: u64, pivot: u64, other: u64) {
        let (timestamp, pivot) = (Timestamp::from_bits(bits), WallTime::from_micros(pivot));
        let wall = timestamp.wall(pivot);
        prop_assert!(wall.as_micros() / 1_000_000 >= pivot.as_micros() / 1_000_000);
        let other = Timestamp::from_bits(other);
        prop_assert!(timestamp == other || timestamp.since(other).is_some() != other.since(timestamp).is_some()
            || timestamp.to_bits().abs_diff(other.to_bits()) == 1 << 63);
    }

    #[test]
    fn any_48_bytes_are_a_packet(bytes in prop::collection::vec(any::<u8>(), 48)) {
        prop_assert!(Packet::from_bytes(&bytes).is_ok());
        check_decoding::<Packet>(&bytes);
    }

    #[test]
    fn arbitrary_packet_is_validated_without_panic(
        bytes in prop::collection::vec(any::<u8>(), 48),
        asked: u64,
        now: u64,
        mark_matches: bool,
        is_server: bool,
        assumptions in assumptions(),
    ) {
        let mut answer = Packet::from_bytes(&bytes).unwrap();
        let exchange = Exchange::new(Instant::from_micros(asked), Timestamp::from_bits(9));
        if mark_matches {
            answer.origin = Timestamp::from_bits(9);
        }
        if is_server {
            answer.header = Header::server(answer.header.leap());
        }
        match exchange.judge(Instant::from_micros(now), &answer, &assumptions) {
            Ok(sample) => {
                prop_assert!(mark_matches && answer.header.is_server() && answer.stratum > 0);
                prop_assert!(sample.estimate.error <= assumptions.error_max);
            }
            Err(refusal) => {
                prop_assert!(!refusal.to_string().is_empty());
                if matches!(refusal, Refusal::Kiss(_)) {
                    prop_assert!(mark_matches && answer.stratum == 0);
                }
            }
        }
    }
}

fn assumptions() -> impl Strategy<Value = Assumptions> {
    any::<(u64, u32, u64, u64, u64, u64)>().prop_map(
        |(pivot, drift, precision, delay, asymmetry, error)| Assumptions {
            pivot: WallTime::from_micros(pivot),
            drift: drift.into(),
            precision: Duration::from_micros(precision),
            path: path_in_micros(delay, asymmetry),
            error_max: Duration::from_micros(error),
        },
    )
}

#[test]
fn kiss_codes_are_parsed() {
    assert_eq!(Kiss::from(*b"DENY"), Kiss::Deny);
    assert_eq!(Kiss::from(*b"RSTR"), Kiss::Restrict);
    assert_eq!(Kiss::from(*b"RATE"), Kiss::Rate);
    let other = Kiss::from(*b"IN\x1b\0");
    assert_eq!(
        other.to_string(),
        r"the server sent a kiss-o'-death packet: IN\x1b\x00"
    );
}

/// Some time after the pivot.
pub(super) fn some_time() -> WallTime {
    WallTime::from_micros(ROLLOVER + 7)
}

#[test]
fn timestamp_is_later_for_less_than_half_an_era() {
    let since_zero = |bits| Timestamp::from_bits(bits).since(Timestamp::from_bits(0));
    let longest = Duration::from_micros((1 << 31) * 1_000_000 - 1);
    assert_eq!(since_zero((1 << 63) - 1), Some(longest));
    assert_eq!(since_zero(1 << 63), None);
}
