//! The golden vectors on the host. `cargo xtask big-endian` checks them on a big-endian target.

use golden::hashring::check;

#[test]
fn vectors_hold() {
    assert_eq!(check(false), Ok(()));
}

#[test]
fn a_corrupted_vector_is_detected() {
    assert!(check(true).is_err());
}
