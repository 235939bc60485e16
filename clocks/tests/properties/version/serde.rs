//! Deserialized values keep their invariants, as shown by a round trip through the validating
//! canonical encoding.

use core::fmt::Debug;

use clocks::Canonical;
use clocks::version::{Dotted, Knowledge, Siblings, VersionVector};
use proptest::prelude::*;
use serde::{Deserialize, Serialize};

use super::dot;
use crate::canonical::round_trip;

/// Whether the bytes deserialize. If they do, the value must also round-trip.
fn is_sound<T>(bytes: &[u8]) -> bool
where
    T: Canonical + PartialEq + Debug + Serialize + for<'de> Deserialize<'de>,
{
    let Ok(value) = postcard::from_bytes::<T>(bytes) else {
        return false;
    };
    round_trip(&value);
    let mut buffer = [0; 100];
    let written = postcard::to_slice(&value, &mut buffer).unwrap();
    assert_eq!(postcard::from_bytes(written), Ok(value));
    true
}

proptest! {
    #[test]
    fn deserialised_values_keep_their_invariants(bytes in prop::collection::vec(0..4_u8, 0..16)) {
        is_sound::<VersionVector<u8, 2>>(&bytes);
        is_sound::<Dotted<u8, 2>>(&bytes);
        is_sound::<Siblings<u8, u8, 2, 4>>(&bytes);
        is_sound::<Knowledge<u8, 2>>(&bytes);
    }
}

#[test]
fn rules_between_parts_are_checked() {
    let dotted = |counter| is_sound::<Dotted<u8, 2>>(&[1, counter, 1, 1, 2]);
    assert!(dotted(3) && !dotted(2), "a dot in its own past");
    let siblings = |counter| is_sound::<Siblings<u8, u8, 2, 4>>(&[1, 1, 2, 1, 1, counter, 7]);
    assert!(siblings(2) && !siblings(3), "a dot outside the context");
    let knowledge = |ahead| is_sound::<Knowledge<u8, 2>>(&[1, 1, 0, ahead]);
    assert!(knowledge(2) && !knowledge(3), "a base that is too low");
    let vector = |id| is_sound::<VersionVector<u8, 2>>(&[2, 1, 1, id, 1]);
    assert!(vector(2) && !vector(1), "a replica twice");
}

/// The identifier, then the counter.
#[test]
fn dots_are_pairs_of_numbers() {
    let mut buffer = [0; 8];
    assert_eq!(
        postcard::to_slice(&dot(1_u8, 300), &mut buffer).unwrap(),
        [1, 0xac, 2]
    );
}
