//! The golden vectors of `clocks` hold on the host.
//!
//! This test is not in `clocks`, because a dev-dependency on the vectors would switch on features
//! of that crate, which is also tested without them.

use golden::clocks::check;

#[test]
fn bytes_are_those_of_every_processor() {
    assert_eq!(check(false), Ok(()));
    assert_eq!(check(true), Err(0));
}
