//! The golden vectors that the microcontroller tests check too.

use golden::replication::check;

#[test]
fn joins_and_frames_are_the_same_everywhere() {
    assert_eq!(check(false), Ok(()));
    assert!(check(true).is_err());
}
