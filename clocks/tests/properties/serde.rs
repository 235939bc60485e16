//! The `serde` representations of values.

use std::fmt;

use clocks::{Duration, Instant};
use serde::de::value::{Error, U64Deserializer};
use serde::de::{Deserialize, IntoDeserializer};
use serde::ser::Serialize;

struct Shown<T>(T);

impl<T: Serialize> fmt::Display for Shown<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.serialize(f)
    }
}

#[test]
fn instants_and_durations_are_plain_microseconds() {
    let read: U64Deserializer<Error> = 1_500u64.into_deserializer();
    assert_eq!(Instant::deserialize(read), Ok(Instant::from_micros(1_500)));
    assert_eq!(Shown(Instant::from_micros(1_500)).to_string(), "1500");
    assert_eq!(
        Duration::deserialize(read),
        Ok(Duration::from_micros(1_500))
    );
    assert_eq!(Shown(Duration::from_micros(1_500)).to_string(), "1500");
}

/// Types with derived implementations. Those that validate their input have their own tests.
#[cfg(all(feature = "lamport", feature = "vector", feature = "sync"))]
#[test]
fn values_round_trip_through_serde() {
    use clocks::sync::{Path, cristian, discipline, ntp, ptp, synchroniser};
    use clocks::{Causality, Estimate, Offset, WallTime, bounded, hybrid, lamport, vector};

    fn round_trip<T>(value: T)
    where
        T: Serialize + for<'de> Deserialize<'de> + PartialEq + fmt::Debug,
    {
        let mut buffer = [0; 128];
        let bytes = postcard::to_slice(&value, &mut buffer).unwrap();
        assert_eq!(postcard::from_bytes(bytes), Ok(value));
    }

    round_trip(WallTime::from_micros(300));
    round_trip(Causality::Concurrent);
    round_trip(lamport::Stamp {
        counter: 300,
        id: 7_u16,
    });
    round_trip(hybrid::Limits {
        accept_ahead: Duration::from_micros(1),
        mint_ahead: Duration::MAX,
    });
    round_trip(hybrid::Jump::Back(Duration::from_secs(1)));
    let mut bloom = vector::Bloom::<4, 2>::new();
    bloom.tick(1).unwrap();
    round_trip(bloom.guess(&vector::Bloom::new()));
    round_trip(bloom);
    let mut sender = vector::delta::Clock::<3>::new(1, vector::Dense::new()).unwrap();
    round_trip(sender.send(0).unwrap());

    let estimate = Estimate {
        at: Instant::from_micros(5),
        offset: Offset::from_micros(-300),
        error: Duration::from_micros(7),
    };
    round_trip(estimate);
    round_trip(bounded::Drift::from_ppb(50_000));
    round_trip(bounded::Unknown::Disrupted);
    round_trip(Path {
        delay_min: Duration::from_micros(1),
        asymmetry_max: Duration::from_micros(2),
    });
    round_trip(cristian::Exchange {
        sent: Instant::ZERO,
        server: estimate.interval(),
        received: Instant::MAX,
    });
    round_trip(ptp::Exchange {
        sync_sent_nanos: 1,
        sync_received_nanos: 2,
        sync_correction: -3,
        request_sent_nanos: 4,
        request_received_nanos: 5,
        request_correction: -6,
    });
    round_trip(ntp::Packet {
        header: ntp::Header::CLIENT,
        ..ntp::Packet::default()
    });
    round_trip(ntp::Sample {
        estimate,
        delay: Duration::ZERO,
    });
    round_trip(ntp::Kiss::Other(*b"STEP"));
    round_trip(discipline::Config::default());
    round_trip(synchroniser::Config::default());
}
