//! Superseded: the example of the deprecated `udp::start`. Copy `tokio-udp.rs` or `examples/demo`.
//!
//! One Raft node over UDP: lines from standard input are agreed on and printed by every node.
//!
//! In three terminals, with 1, 2 and 3. The same command brings a node back after a crash.
//!
//! ```text
//! cargo run --bin udp -- 1
//! ```

#![allow(deprecated, reason = "this is the released example of `udp`")]

use std::{env, error::Error, io};

use minimal::{Arguments, Lines, address};
use raft_driver::{Outcome, udp};

fn main() -> Result<(), Box<dyn Error>> {
    let me = Arguments::read(env::args().skip(1))?;
    let members: Vec<_> = me.members.iter().map(|id| (*id, address(*id))).collect();
    let node = if me.is_first() {
        udp::start::<Lines>(me.id, &members, &me.path)?
    } else {
        udp::join::<Lines>(me.id, address(me.id), &members, &me.path)?
    };
    for line in io::stdin().lines() {
        if let Outcome::Not(why) = node.execute(line?.as_bytes()) {
            eprintln!("{why}");
        }
    }
    loop {
        std::thread::park(); // It goes on without anybody who types.
    }
}
