//! Rules survive serialisation.

use resilience_core::client::Rules;
use resilience_core::{Rate, health};

#[test]
fn rules_come_back_as_they_were() {
    let rules = Rules {
        rate: Rate::per_second(7, 3),
        ..Rules::DEFAULT
    };
    let bytes = postcard::to_vec(&rules).unwrap();
    assert_eq!(postcard::from_bytes::<Rules>(&bytes), Ok(rules));
    let bytes = postcard::to_vec(&health::Rules::DEFAULT).unwrap();
    assert_eq!(postcard::from_bytes(&bytes), Ok(health::Rules::DEFAULT));
}

/// A deserialised rate is normalised even if its interval times its burst would overflow.
#[test]
fn a_rate_from_elsewhere_is_safe() {
    let bytes = postcard::to_vec(&(u64::MAX, u64::MAX)).unwrap();
    let rate: Rate = postcard::from_bytes(&bytes).unwrap();
    let (interval, burst): (u64, u64) = rate.into();
    assert!(interval.checked_mul(burst).is_some());
}
