//! Runs the example, which asserts its own results.

#[path = "../../examples/three_sites.rs"]
mod three_sites;

#[test]
fn both_systems_are_safe_but_a_direct_switch_is_not() {
    three_sites::main().unwrap();
}
