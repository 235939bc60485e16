//! Runs the example, which asserts its own results.

#[path = "../../examples/shopping_cart.rs"]
mod shopping_cart;

#[test]
fn cart_keeps_both_concurrent_writes() {
    shopping_cart::main().unwrap();
}
