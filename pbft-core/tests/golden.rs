//! The vectors that boards check too.

#[path = "golden/vectors.rs"]
mod vectors;

#[test]
fn frames_and_records_are_the_same_everywhere() {
    assert_eq!(vectors::check(false), Ok(()));
    assert!(vectors::check(true).is_err());
}
