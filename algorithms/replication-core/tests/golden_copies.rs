//! Golden runs of a register, a chain and a broadcast, which the microcontroller tests check too.

use golden::copies::check;

#[test]
fn registers_chains_and_broadcasts_match_the_golden_vectors() {
    assert_eq!(check(false), Ok(()));
    assert_eq!(check(true), Err(3));
}
