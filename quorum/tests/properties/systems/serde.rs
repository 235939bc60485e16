//! Systems round-trip through `serde`, and what a constructor refuses does not deserialize.

use std::fmt::Debug;

use quorum::MemberSet;
use quorum::systems::{ElectCommit, Fast, ReadWrite, Sloppy, Threshold, fast, grid, read_write};
use serde::Serialize;
use serde::de::DeserializeOwned;

type Pair = ReadWrite<Threshold, Threshold>;

fn assert_survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let mut bytes = [0; 256];
    let written = postcard::to_slice(value, &mut bytes).expect("256 bytes suffice");
    assert_eq!(postcard::from_bytes::<T>(written).as_ref(), Ok(value));
}

#[test]
fn systems_survive_the_round_trip() {
    let five = MemberSet::first(5);
    let three = Threshold::new(five, 3).expect("3 of 5");
    assert_survives(&three);
    assert_survives(&read_write(five, 2, 4).expect("2 + 4 > 5"));
    assert_survives(&ElectCommit::new(three, three).expect("majorities"));
    assert_survives(&fast(five, 3).expect("a majority"));
    assert_survives(&Sloppy::new(five, MemberSet::first(9), 3).expect("3 of 5"));
    assert_survives(&grid::<7>(&[0b0011, 0b1100].map(MemberSet::from_bits)).expect("a grid"));
}

#[test]
fn what_a_constructor_refuses_cannot_be_read() {
    // Each threshold is the bits of its members and a size.
    assert!(postcard::from_bytes::<Threshold>(&[0b111, 3]).is_ok());
    assert!(postcard::from_bytes::<Threshold>(&[0b111, 0]).is_err());
    assert!(postcard::from_bytes::<Threshold>(&[0b111, 4]).is_err());
    assert!(postcard::from_bytes::<Pair>(&[0b111, 2, 0b111, 2]).is_ok());
    assert!(postcard::from_bytes::<Pair>(&[0b111, 2, 0b111, 1]).is_err());
    assert!(
        postcard::from_bytes::<ElectCommit<Threshold, Threshold>>(&[0b111, 1, 0b111, 3]).is_err()
    );
    assert!(postcard::from_bytes::<Fast>(&[0b1111, 3]).is_ok());
    assert!(postcard::from_bytes::<Fast>(&[0b1111, 2]).is_err());
}
