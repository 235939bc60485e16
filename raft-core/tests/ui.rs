//! Misuse that must not compile. The first line of each file says what it tries.
//!
//! To regenerate the expected errors: `TRYBUILD=overwrite cargo test-all -p quorate-raft-core
//! --test ui`.

#[macro_use]
extern crate test_tiers;

#[slow]
#[test]
fn promises_cannot_be_forged_or_overtaken() {
    let tests = trybuild::TestCases::new();
    tests.compile_fail("tests/ui/*.rs");
}
