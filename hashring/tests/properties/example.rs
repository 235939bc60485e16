//! Runs the example, which asserts its own results.

#[path = "../../examples/add_node.rs"]
mod add_node;

#[test]
fn added_node_gets_exactly_its_keys() {
    add_node::main().unwrap();
}
