//! HLC timestamps as text, NTP64 and UUIDv7.

use clocks::hybrid::text::ParseError;
use clocks::hybrid::{Stamp, Time};
use proptest::prelude::*;

const NEW_YEAR_2026: u64 = 1_767_225_600_000_000;

fn keeps_order<const LOGICAL: u32>(first: u64, second: u64) {
    let [first, second] = [first, second].map(Time::<LOGICAL>::from_bits);
    assert_eq!(first.to_string().parse(), Ok(first));
    let last = Time::<LOGICAL>::from_bits(u64::MAX);
    let widths = [last.wall().as_micros(), last.logical()].map(|it| it.to_string().len());
    let (wall, counter) = (first.wall().as_micros(), first.logical());
    let plain = format!("{wall:00$}-{counter:01$}", widths[0], widths[1]);
    assert_eq!(first.to_string(), plain);
    assert_eq!(
        first.to_string().cmp(&second.to_string()),
        first.cmp(&second)
    );
    if let (Some(one), Some(other)) = (first.to_uuid_v7(u32::MAX), second.to_uuid_v7(0)) {
        assert_eq!(Time::from_uuid_v7(one), Some(first));
        assert_eq!(one < other, first < second);
    }
}

proptest! {
    #[test]
    fn texts_and_uuids_sort_as_times_in_every_layout(bits: u64, size in 0..64_u32, step: u64, gap in 0..64_u32) {
        let first = bits >> size;
        let second = first.wrapping_add(step >> gap);
        keeps_order::<1>(first, second);
        keeps_order::<12>(first, second);
        keeps_order::<16>(first, second);
    }

    #[test]
    fn a_foreign_ntp64_lies_between_its_time_and_the_next(ntp64 in 0..u64::MAX - 5_000) {
        let time = <Time>::from_ntp64(ntp64).unwrap();
        let next = <Time>::from_bits(time.bits() + 1);
        assert!((time.to_ntp64().unwrap()..next.to_ntp64().unwrap()).contains(&ntp64));
    }

    #[test]
    fn a_foreign_uuid_lies_between_its_time_and_the_next(millis in 0..1_u64 << 42, random: [u8; 10]) {
        let uuid = uuid::Builder::from_unix_timestamp_millis(millis, &random).into_uuid().as_u128();
        let time = <Time>::from_uuid_v7(uuid).unwrap();
        let next = <Time>::from_bits(time.bits() + 1);
        assert_eq!(time.wall().as_micros() / 1_000, millis);
        assert!((time.to_uuid_v7(0).unwrap()..next.to_uuid_v7(0).unwrap()).contains(&uuid));
    }
}

#[slow]
#[test]
fn no_microsecond_of_a_second_overlaps_the_next() {
    let mut before = (0, 0);
    for wall in NEW_YEAR_2026..=NEW_YEAR_2026 + 1_000_000 {
        for counter in [0, 4_095] {
            let time = <Time>::from_bits(wall << 12 | counter);
            let (ntp64, uuid) = (time.to_ntp64().unwrap(), time.to_uuid_v7(0).unwrap());
            assert!(before.0 < ntp64 && before.1 < uuid);
            assert_eq!(
                [Time::from_ntp64(ntp64), Time::from_uuid_v7(uuid)],
                [Some(time); 2]
            );
            before = (ntp64, uuid);
        }
    }
}

#[test]
fn what_does_not_fit_is_refused() {
    assert_eq!(<Time>::from_bits(u64::MAX).to_ntp64(), None);
    assert_eq!(Time::<1>::from_bits(u64::MAX).to_uuid_v7(0), None);
    assert_eq!(Time::<16>::from_ntp64(u64::MAX), None);
    let uuid = <Time>::ZERO.to_uuid_v7(0).unwrap();
    for flipped in [62, 63, 76, 79, 127] {
        assert_eq!(<Time>::from_uuid_v7(uuid ^ (1 << flipped)), None);
    }
    for text in ["", "1", "1-", "-1", "+1-1", "1-1-1", "1-é", "1-1@1"] {
        assert_eq!(text.parse::<Time>(), Err(ParseError::Malformed), "{text}");
    }
    for text in ["1-4096", "4503599627370496-0", "18446744073709551616-0"] {
        assert_eq!(text.parse::<Time>(), Err(ParseError::OutOfRange), "{text}");
    }
    for text in ["1-1", "1-1@256"] {
        assert_eq!(text.parse::<Stamp<u8>>(), Err(ParseError::Id), "{text}");
    }
}

#[cfg(feature = "serde")]
#[test]
fn text_form_keeps_the_counter_in_json() {
    #[derive(serde::Serialize, serde::Deserialize, PartialEq, Debug)]
    struct Edit(
        #[serde(with = "clocks::hybrid::text")] Time,
        #[serde(with = "clocks::hybrid::text")] Stamp<u8>,
    );
    let time = Time::from_bits(NEW_YEAR_2026 << 12 | 7);
    let edit = Edit(time, Stamp { time, id: 3 });
    let json = r#"["1767225600000000-0007","1767225600000000-0007@3"]"#;
    assert_eq!(serde_json::to_string(&edit).unwrap(), json);
    assert_eq!(serde_json::from_str::<Edit>(json).unwrap(), edit);
    assert!(serde_json::from_str::<Edit>(r#"[7,"0-7@3"]"#).is_err());
}
