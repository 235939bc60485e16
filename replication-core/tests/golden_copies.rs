//! The runs of a register, a chain and a broadcast that boards check too.

#[path = "golden/copies.rs"]
mod vectors;

#[test]
fn registers_chains_and_broadcasts_go_in_the_same_way_everywhere() {
    assert_eq!(vectors::check(false), Ok(()));
    assert_eq!(vectors::check(true), Err(3));
}
