//! The golden vectors that the microcontroller tests check too.

use golden::coordination::check;

#[test]
fn locks_and_payments_go_in_the_same_way_everywhere() {
    assert_eq!(check(false), Ok(()));
    assert!(check(true).is_err());
}
