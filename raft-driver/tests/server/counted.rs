//! The server whose instructions and system calls `cargo xtask counts` counts.

use std::env::var;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use raft_driver::server::{Builder, Context, InMemory};
use serde::{Deserialize, Serialize};

use crate::common::addresses;

#[derive(Clone, Serialize, Deserialize)]
struct Total(u64);

impl InMemory for Total {
    type Command = (u64, u64);
    type Answer = ();

    fn apply(&mut self, (first, second): (u64, u64), _: &Context) {
        self.0 += u64::from(first == second);
    }
}

/// For each line with a number, executes that many commands of 16 bytes at once.
#[test]
#[ignore = "`cargo xtask counts` runs it"]
fn serve() {
    let builder = Builder::new("counts", 1, var("DIRECTORY").unwrap());
    let node = builder.bootstrap(&addresses(1), Total(0)).unwrap();
    let node = node.with_timeout(std::time::Duration::from_secs(300));
    let listener = TcpListener::bind(var("ADDRESS").unwrap()).unwrap();
    let (client, _) = listener.accept().unwrap();
    for line in BufReader::new(&client).lines() {
        let (count, handle) = (line.unwrap().parse().unwrap(), node.clone());
        let execute = move |_| handle.execute(&(u64::MAX, u64::MAX));
        let submit = move || Vec::from_iter((0..count).map(execute));
        let calls = match count {
            1 => submit(),
            // A read holds the node's thread, which then finds all commands together.
            _ => node.read(|_| submit()).wait().unwrap(),
        };
        // The last one ends last, so that this thread sleeps once.
        calls.into_iter().rev().for_each(|it| it.wait().unwrap());
        (&client).write_all(b"\n").unwrap();
    }
}
