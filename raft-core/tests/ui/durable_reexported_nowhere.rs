//! `Durable` is not re-exported.

use raft_core::Durable;

fn main() {
    let _: Option<Durable<u64>> = None;
}
