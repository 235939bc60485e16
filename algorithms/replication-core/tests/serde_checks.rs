//! Values survive `serde`, and what a constructor refuses cannot be read.

use quorum::MemberSet;
use quorum::systems::Sizes;
use replication_core::quorum_register::sloppy::Quorums;
use replication_core::reconcile::Key;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Writes a value with postcard and reads the bytes as a `T`.
fn reread<T: DeserializeOwned>(value: &impl Serialize) -> Option<T> {
    let mut buffer = [0; 512];
    postcard::from_bytes(postcard::to_slice(value, &mut buffer).unwrap()).ok()
}

#[test]
fn key_returns_unless_it_is_too_long() {
    let key = Key::<4>::new(b"abc").unwrap();
    assert_eq!(reread(&key), Some(key));
    assert_eq!(reread::<Key<3>>(&key), Key::new(b"abc"));
    assert_eq!(reread::<Key<2>>(&key), None);
}

#[test]
fn sloppy_quorums_return_unless_a_size_does_not_fit() {
    let [owners, stand_ins] = [0b111, 0b1000].map(MemberSet::from_bits);
    let quorums = Quorums::new(owners, stand_ins, Sizes { read: 1, write: 3 }).unwrap();
    assert_eq!(reread(&quorums), Some(quorums));
    let overlapping = Quorums::new(owners, stand_ins | owners, Sizes { read: 1, write: 3 });
    assert_eq!(reread(&overlapping.unwrap()), Some(quorums));
    let read = |read, write| reread(&(owners, stand_ins, Sizes { read, write }));
    assert_eq!(read(1, 3), Some(quorums));
    assert_eq!(read(0, 3), None);
    assert_eq!(read(1, 4), None);
}
