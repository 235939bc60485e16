//! Values survive `serde`, and what a constructor refuses cannot be read.

use quorum::MemberSet;
use quorum::analysis::{Distribution, Strategy};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writes a value with postcard and reads the bytes as a `T`.
fn reread<T: DeserializeOwned>(value: &impl Serialize) -> Option<T> {
    let mut buffer = [0; 512];
    postcard::from_bytes(postcard::to_slice(value, &mut buffer).unwrap()).ok()
}

#[test]
fn strategy_round_trips_with_the_same_probabilities() {
    let members = MemberSet::from_bits(0b111_1111);
    let strategy = Strategy {
        reads: Distribution::rotating(members, 3).unwrap(),
        writes: Distribution::always(members),
    };
    assert_eq!(reread(&strategy), Some(strategy));
}

#[test]
fn distribution_is_read_through_its_constructor() {
    let read = |weights: &[(MemberSet, u64)]| reread::<Distribution>(&weights);
    let [one, other] = [1, 2].map(MemberSet::from_bits);
    let shares: Vec<_> = read(&[(one, 1), (other, 3)]).unwrap().iter().collect();
    assert_eq!(shares, [(one, 250_000_000), (other, 750_000_000)]);
    assert_eq!(read(&[]), None);
    assert_eq!(read(&[(one, 0)]), None);
    assert!(read(&[(one, 1); Distribution::QUORUMS_MAX]).is_some());
    assert_eq!(read(&[(one, 1); Distribution::QUORUMS_MAX + 1]), None);
    // Two entries are announced, and the input ends after one.
    assert!(postcard::from_bytes::<Distribution>(&[2, 1, 1]).is_err());
}
