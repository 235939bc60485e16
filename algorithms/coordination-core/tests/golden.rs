//! The golden vectors that the microcontroller tests check too.

use golden::coordination::check;

#[test]
fn locks_and_commit_match_the_golden_vectors() {
    assert_eq!(check(false), Ok(()));
    assert!(check(true).is_err());
}
