//! `Durable` cannot be named outside the crate.

use raft_core::durable::Durable;

fn main() {
    let _ = Durable(1);
}
