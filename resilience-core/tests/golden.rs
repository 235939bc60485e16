//! The vectors that boards check too.

use golden::resilience::check;

#[test]
fn a_call_survives_in_the_same_way_everywhere() {
    assert_eq!(check(false), Ok(()));
    assert!(check(true).is_err());
}
