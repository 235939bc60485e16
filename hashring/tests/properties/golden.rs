//! The vectors hold here; `cargo xtask big-endian` runs them where bytes stand the other way round.

use golden::hashring::check;

#[test]
fn vectors_hold() {
    assert_eq!(check(false), Ok(()));
}

#[test]
fn a_spoiled_vector_is_noticed() {
    assert!(check(true).is_err());
}
