//! NTP exchanges, checked against a true time with nanosecond resolution.

use super::*;
use crate::sync::fine_clock;

/// One exchange, in nanoseconds. The local clock reads `local` when the request is sent, and is
/// fast by `drift_ppb`.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    local: u64,
    wall: u64,
    drift_ppb: i64,
    there: u64,
    held: u64,
    back: u64,
}

const PIVOT: u64 = 1_767_225_600_000_000_000;

fn scenarios(way: std::ops::Range<u64>) -> impl Strategy<Value = Scenario> {
    (
        0..1u64 << 60,
        PIVOT..PIVOT + 1_000_000_000_000_000_000,
        -15_000..=15_000i64,
        way.clone(),
        0..10_000_000u64,
        way,
    )
        .prop_map(|(local, wall, drift_ppb, there, held, back)| Scenario {
            local,
            wall,
            drift_ppb,
            there,
            held,
            back,
        })
}

fn timestamp(nanos: u64) -> Timestamp {
    let secs = (nanos / 1_000_000_000 + 2_208_988_800) % (1 << 32);
    let fraction = (u128::from(nanos % 1_000_000_000) << 32) / 1_000_000_000;
    Timestamp::from_bits(secs << 32 | fraction as u64)
}

impl Scenario {
    fn exchange(&self) -> Exchange {
        Exchange::new(
            Instant::from_micros(self.local / 1_000),
            Timestamp::from_bits(5),
        )
    }

    fn answer(&self) -> Packet {
        let heard = self.wall + self.there;
        answer(
            &self.exchange().question(),
            timestamp(heard),
            timestamp(heard + self.held),
        )
    }

    /// The local time and the wall time when the response arrives, in nanoseconds.
    fn end(&self) -> (i128, i128) {
        let took = i128::from(self.there + self.held + self.back);
        let shown = took + took * i128::from(self.drift_ppb) / 1_000_000_000;
        (i128::from(self.local) + shown, i128::from(self.wall) + took)
    }

    /// Whether the sample covers the true offset, and its actual error in nanoseconds.
    fn check(&self, assumptions: &Assumptions) -> (bool, i128, clocks::sync::ntp::Sample) {
        let (local, wall) = self.end();
        let now = Instant::from_micros((local / 1_000) as u64);
        let sample = self
            .exchange()
            .judge(now, &self.answer(), assumptions)
            .unwrap();
        let off = (i128::from(sample.estimate.offset.as_micros()) * 1_000 - (wall - local)).abs();
        let error = i128::from(sample.estimate.error.as_micros()) * 1_000;
        (off <= error, off, sample)
    }
}

proptest! {
    /// This holds for any asymmetry, even if it is not declared.
    #[test]
    fn error_covers_the_true_offset(scenario in scenarios(0..900_000_000)) {
        let (holds, _, sample) = scenario.check(&fine_clock());
        prop_assert!(holds, "{:?}", sample);
        // The bound is also tight: half the delay, plus both precisions, drift and rounding.
        let bound = (scenario.there + scenario.back) / 2_000 + 60;
        prop_assert!(sample.estimate.error.as_micros() <= bound, "{:?}", sample);
    }

    /// Most of the delay on a long path is constant and can be declared.
    #[test]
    fn declared_path_makes_the_error_smaller_and_still_right(
        scenario in scenarios(0..1_000_000),
        there in 0..400_000_000u64,
        back in 0..400_000_000u64,
    ) {
        let declared = Assumptions {
            path: path_in_micros((there + back) / 2_000, there.abs_diff(back).div_ceil(1_000)),
            ..fine_clock()
        };
        let scenario = Scenario { there: scenario.there + there, back: scenario.back + back, ..scenario };
        let (holds, _, sample) = scenario.check(&declared);
        prop_assert!(holds, "{:?}", sample);
        // Half of the variable delay, plus half of the asymmetry.
        let bound = (2_000_000 + there.abs_diff(back)) / 2_000 + 60;
        prop_assert!(sample.estimate.error.as_micros() <= bound, "{:?}", sample);
    }
}

/// The server holds the request for a minute, so that drift is most of the error.
#[test]
fn default_error_covers_a_cheap_crystal() {
    for drift_ppb in [-100_000, -50_000, 50_000, 100_000] {
        let (there, back) = if drift_ppb < 0 {
            (0, 10_000_000)
        } else {
            (10_000_000, 0)
        };
        let scenario = Scenario {
            local: 0,
            wall: PIVOT,
            drift_ppb,
            there,
            held: 60_000_000_000,
            back,
        };
        assert!(scenario.check(&Assumptions::default()).0, "{drift_ppb}");
        let old = Assumptions {
            drift: fine_clock().drift,
            ..Assumptions::default()
        };
        assert!(drift_ppb > 0 || !scenario.check(&old).0, "{drift_ppb}");
    }
}

#[test]
fn default_error_covers_a_clock_that_ticks_each_millisecond() {
    for phase in (0..1_000_000).step_by(50_000) {
        let scenario = Scenario {
            local: phase,
            wall: PIVOT,
            drift_ppb: 0,
            there: 100_000,
            held: 0,
            back: 100_000,
        };
        let read = |nanos: i128| Instant::from_micros(nanos as u64 / 1_000_000 * 1_000);
        let (local, wall) = scenario.end();
        let exchange = Exchange::new(read(phase.into()), Timestamp::from_bits(5));
        let sample = exchange.judge(read(local), &scenario.answer(), &Assumptions::default());
        let estimate = sample.unwrap().estimate;
        let off = i128::from(estimate.offset.as_micros()) - (wall - local) / 1_000;
        assert!(off.unsigned_abs() <= estimate.error.as_micros().into());
    }
}

/// Shows that the two properties above fail if too little asymmetry is declared.
#[test]
fn undeclared_asymmetry_is_noticed_by_the_test() {
    let scenario = Scenario {
        local: 0,
        wall: PIVOT,
        drift_ppb: 0,
        there: 1_000_000,
        held: 0,
        back: 5_000_000,
    };
    let path = |asymmetry: u64| Assumptions {
        path: path_in_micros(3_000, asymmetry * 1_000),
        ..Assumptions::default()
    };
    let (holds, off, _) = scenario.check(&path(0));
    assert!(!holds && off.abs_diff(2_000_000) < 2_000);
    assert!(scenario.check(&path(4)).0);
    assert!(scenario.check(&Assumptions::default()).0);
}

const ASKED: Instant = Instant::from_micros(1_000);
const NOW: Instant = Instant::from_micros(3_000);
const HEARD: u64 = ROLLOVER + 1_000_000;

/// Validates the response of a 2 ms exchange after applying `change` to it, and returns the delay.
fn validated(change: impl FnOnce(&mut Packet)) -> Result<Duration, Refusal> {
    let exchange = Exchange::new(ASKED, Timestamp::from_bits(5));
    let heard = Timestamp::at(WallTime::from_micros(HEARD));
    let mut answer = answer(&exchange.question(), heard, heard);
    change(&mut answer);
    let sample = exchange.judge(NOW, &answer, &fine_clock())?;
    Ok(sample.delay)
}

#[test]
fn untouched_answer_is_good() {
    assert_eq!(validated(|_| ()), Ok(Duration::from_millis(2)));
}

/// This rejects stale, duplicated and forged responses.
#[test]
fn origin_must_match() {
    let bogus = Err(Refusal::Bogus);
    assert_eq!(
        validated(|answer| answer.origin = Timestamp::from_bits(4)),
        bogus
    );
    assert_eq!(
        validated(|answer| answer.origin = Timestamp::UNKNOWN),
        bogus
    );
    // A kiss-o'-death packet must match too, or an off-path attacker could silence the client.
    let kiss = |answer: &mut Packet| {
        answer.stratum = 0;
        answer.reference_id = *b"DENY";
    };
    assert_eq!(validated(kiss), Err(Refusal::Kiss(Kiss::Deny)));
    let forged = |answer: &mut Packet| {
        kiss(answer);
        answer.origin = Timestamp::from_bits(4);
    };
    assert_eq!(validated(forged), bogus);
}

#[test]
fn reflected_request_is_rejected() {
    assert_eq!(
        validated(|answer| answer.header = Header::CLIENT),
        Err(Refusal::Bogus)
    );
}

#[test]
fn unsynchronised_server_is_rejected() {
    let unsynchronised = Err(Refusal::Unsynchronised);
    let leap = Header::server(Leap::Unsynchronised);
    assert_eq!(validated(|answer| answer.header = leap), unsynchronised);
    assert_eq!(validated(|answer| answer.stratum = 16), unsynchronised);
    assert_eq!(
        validated(|answer| answer.receive = Timestamp::UNKNOWN),
        unsynchronised
    );
    assert_eq!(
        validated(|answer| answer.transmit = Timestamp::UNKNOWN),
        unsynchronised
    );
}

/// A server without a source, such as chronyd, sends its stratum of 16 as 0, and no reference id.
#[test]
fn stratum_zero_without_a_kiss_code_means_unsynchronised() {
    for leap in [Leap::Unsynchronised, Leap::NoWarning] {
        let verdict = |code: [u8; 4]| {
            validated(|answer| {
                answer.header = Header::server(leap);
                (answer.stratum, answer.reference_id) = (0, code);
            })
        };
        assert_eq!(verdict([0; 4]), Err(Refusal::Unsynchronised));
        assert_eq!(verdict(*b"RATE"), Err(Refusal::Kiss(Kiss::Rate)));
    }
}

#[test]
fn versions_3_and_4_are_accepted() {
    let version = |version: u8| {
        validated(|answer| {
            let mut bytes = answer.encode();
            bytes[0] = version << 3 | 4;
            *answer = Packet::from_bytes(&bytes).unwrap();
        })
    };
    assert_eq!(version(2), Err(Refusal::Version(2)));
    assert!(version(3).is_ok());
    assert!(version(4).is_ok());
    assert_eq!(version(5), Err(Refusal::Version(5)));
}

#[test]
fn root_distance_counts_towards_the_error() {
    let delay = |bits| validated(|answer| answer.root_delay = Short::from_bits(bits));
    assert!(delay(1 << 16).is_ok());
    assert_eq!(delay(2 << 16), Err(Refusal::TooInexact));
    let dispersion = |bits| validated(|answer| answer.root_dispersion = Short::from_bits(bits));
    assert!(dispersion(65_000).is_ok());
    assert_eq!(dispersion(1 << 16), Err(Refusal::TooInexact));
}

/// Other implementations raise a negative delay to the precision and trust the offset.
#[test]
fn negative_delay_is_clamped_within_the_precision_and_refused_beyond() {
    let held = |micros| {
        validated(|answer| {
            answer.transmit = Timestamp::at(WallTime::from_micros(HEARD + micros));
        })
    };
    assert_eq!(held(500), Ok(Duration::from_micros(1_500)));
    assert_eq!(held(2_002), Ok(Duration::from_micros(1)));
    assert_eq!(held(2_100), Err(Refusal::Impossible));
    let backwards = Timestamp::at(WallTime::from_micros(HEARD - 1));
    assert_eq!(
        validated(|answer| answer.transmit = backwards),
        Err(Refusal::Impossible)
    );
    // A server with 16 ms ticks may appear to have held the request longer than it did.
    let coarse = validated(|answer| {
        answer.precision = -6;
        answer.transmit = Timestamp::at(WallTime::from_micros(HEARD + 15_000));
    });
    assert_eq!(coarse, Ok(Duration::from_micros(1)));
}

#[test]
fn precision_of_the_server_adds_to_an_error_that_may_reach_the_limit() {
    let exchange = Exchange::new(ASKED, Timestamp::from_bits(5));
    let heard = Timestamp::at(WallTime::from_micros(HEARD));
    for (precision, micros) in [(-128, 1), (-10, 977), (0, 1_000_000), (2, 4_000_000)] {
        let answer = Packet {
            precision,
            ..answer(&exchange.question(), heard, heard)
        };
        let judged = |error_max| {
            let assumptions = Assumptions {
                error_max: Duration::from_micros(error_max),
                ..fine_clock()
            };
            exchange.judge(NOW, &answer, &assumptions)
        };
        // Half the round trip, and a microsecond each for the local precision and the drift.
        let error = 1_002 + micros;
        let estimate = judged(error).unwrap().estimate;
        assert_eq!(estimate.error.as_micros(), error);
        assert_eq!(estimate.offset.wall(NOW).as_micros(), HEARD + 1_000);
        assert_eq!(judged(error - 1), Err(Refusal::TooInexact));
    }
}
