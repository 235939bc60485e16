//! Golden runs of a register, a chain and a broadcast, which the microcontroller tests check too.

use golden::copies::check;

#[test]
fn registers_chains_and_broadcasts_go_in_the_same_way_everywhere() {
    assert_eq!(check(false), Ok(()));
    assert_eq!(check(true), Err(3));
}
