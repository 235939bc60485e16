//! Values round-trip through `serde`, and deserialization rejects what a constructor rejects.

use hashring::{Key, Maglev, Partitions, Placement, Rendezvous, Weighted, WeightedRendezvous};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writes a value with postcard and reads the bytes as a `T`.
fn reread<T: DeserializeOwned>(value: &impl Serialize) -> Option<T> {
    let mut buffer = [0; 512];
    postcard::from_bytes(postcard::to_slice(value, &mut buffer).unwrap()).ok()
}

#[test]
fn rendezvous_round_trips_unless_empty_or_with_duplicates() {
    let nodes = Rendezvous::new([3_u8, 1, 2]).unwrap();
    assert_eq!(reread(&nodes), Some(nodes));
    assert_eq!(reread::<Rendezvous<u8, [u8; 3]>>(&[3_u8, 1, 3]), None);
    assert_eq!(reread::<Rendezvous<u8, [u8; 0]>>(&()), None);
}

#[test]
fn weighted_rendezvous_round_trips_unless_a_weight_is_zero() {
    type Pair = WeightedRendezvous<u8, [Weighted<u8>; 2]>;
    let nodes = |weight| [(1, 5), (2, weight)].map(|(node, weight)| Weighted { node, weight });
    let pair = Pair::new(nodes(1)).unwrap();
    assert_eq!(reread(&pair), Some(pair));
    assert_eq!(reread::<Pair>(&nodes(0)), None);
}

#[test]
fn tables_round_trip_unless_empty() {
    let maglev = Maglev::stored([2_u8, 1, 1, 2]).unwrap();
    assert_eq!(reread(&maglev), Some(maglev));
    assert_eq!(reread::<Maglev<u8, [u8; 0]>>(&()), None);

    let source = Rendezvous::new([1_u8, 2, 3]).unwrap();
    let partitions = Partitions::placed([0; 8], &source).unwrap();
    let read: Partitions<u8, [u8; 8], hashring::basis::History> = reread(&partitions).unwrap();
    assert_eq!(read.owners(), partitions.owners());
    assert!(reread::<Partitions<u8, [u8; 0], hashring::basis::History>>(&()).is_none());
}

#[test]
fn holders_are_written_as_a_list_without_padding() {
    let table = Maglev::stored([7_u8, 9, 9, 7]).unwrap();
    let holders = table.holders::<3>(Key::at(0));
    assert_eq!(
        postcard::to_slice(&holders, &mut [0; 8]).unwrap(),
        [2, 7, 9]
    );
}
