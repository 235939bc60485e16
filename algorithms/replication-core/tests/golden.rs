//! The golden vectors that the microcontroller tests check too.

use golden::replication::check;

#[test]
fn joins_and_frames_match_the_golden_vectors() {
    assert_eq!(check(false), Ok(()));
    assert!(check(true).is_err());
}
