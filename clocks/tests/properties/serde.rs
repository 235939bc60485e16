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
fn values_come_back_from_a_format() {
    use clocks::sync::{Path, cristian, discipline, ntp, ptp, synchroniser};
    use clocks::{Causality, Estimate, Offset, WallTime, bounded, hybrid, lamport, vector};

    fn comes_back<T>(value: T)
    where
        T: Serialize + for<'de> Deserialize<'de> + PartialEq + fmt::Debug,
    {
        let mut buffer = [0; 128];
        let bytes = postcard::to_slice(&value, &mut buffer).unwrap();
        assert_eq!(postcard::from_bytes(bytes), Ok(value));
    }

    comes_back(WallTime::from_micros(300));
    comes_back(Causality::Concurrent);
    comes_back(lamport::Stamp {
        counter: 300,
        id: 7_u16,
    });
    comes_back(hybrid::Limits {
        accept_ahead: Duration::from_micros(1),
        mint_ahead: Duration::MAX,
    });
    comes_back(hybrid::Jump::Back(Duration::from_secs(1)));
    let mut bloom = vector::Bloom::<4, 2>::new();
    bloom.tick(1).unwrap();
    comes_back(bloom.guess(&vector::Bloom::new()));
    comes_back(bloom);
    let mut sender = vector::delta::Clock::<3>::new(1, vector::Dense::new()).unwrap();
    comes_back(sender.send(0).unwrap());

    let estimate = Estimate {
        at: Instant::from_micros(5),
        offset: Offset::from_micros(-300),
        error: Duration::from_micros(7),
    };
    comes_back(estimate);
    comes_back(bounded::Drift::from_ppb(50_000));
    comes_back(bounded::Unknown::Disrupted);
    comes_back(Path {
        delay_min: Duration::from_micros(1),
        asymmetry_max: Duration::from_micros(2),
    });
    comes_back(cristian::Exchange {
        sent: Instant::ZERO,
        server: estimate.interval(),
        received: Instant::MAX,
    });
    comes_back(ptp::Exchange {
        sync_sent_nanos: 1,
        sync_received_nanos: 2,
        sync_correction: -3,
        request_sent_nanos: 4,
        request_received_nanos: 5,
        request_correction: -6,
    });
    comes_back(ntp::Packet {
        header: ntp::Header::CLIENT,
        ..ntp::Packet::default()
    });
    comes_back(ntp::Sample {
        estimate,
        delay: Duration::ZERO,
    });
    comes_back(ntp::Kiss::Other(*b"STEP"));
    comes_back(discipline::Config::default());
    comes_back(synchroniser::Config::default());
}
