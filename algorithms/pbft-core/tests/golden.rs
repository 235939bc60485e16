//! The test vectors that also run on embedded targets.

use golden::pbft::check;

#[test]
fn frames_and_records_are_the_same_everywhere() {
    assert_eq!(check(false), Ok(()));
    assert!(check(true).is_err());
}
