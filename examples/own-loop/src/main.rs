//! Runs three boards on Raft through the events that the bytes of standard input choose.
//!
//! It replays what a fuzzer has found: `cargo run -p own-loop < FILE`.

mod group;

use std::io::{self, Read};

use own_loop::raft as board;

fn main() -> io::Result<()> {
    let mut steps = Vec::new();
    io::stdin().read_to_end(&mut steps)?;
    group::check(&steps);
    println!("the boards agree after {} events", steps.len());
    Ok(())
}
