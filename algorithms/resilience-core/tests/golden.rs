//! The test vectors that also run on embedded targets.

use golden::resilience::check;

#[test]
fn a_call_survives_in_the_same_way_everywhere() {
    assert_eq!(check(false), Ok(()));
    assert!(check(true).is_err());
}
