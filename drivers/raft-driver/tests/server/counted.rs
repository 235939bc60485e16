//! The server whose instructions and system calls `cargo xtask counts` counts.

use std::env::var;
use std::io::{BufRead as _, BufReader, Write as _};
use std::marker::PhantomData;
use std::net::TcpListener;

use raft_driver::server::{Builder, Context, InMemory};
use serde::de::DeserializeOwned;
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

/// The sum of the lengths of its commands. It reads no byte, so only the node's work counts.
#[derive(Clone, Serialize, Deserialize)]
struct Lengths<C>(usize, PhantomData<C>);

impl<C> InMemory for Lengths<C>
where
    C: AsRef<[u8]> + Clone + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    type Command = C;
    type Answer = ();

    fn apply(&mut self, command: C, _: &Context) {
        self.0 += command.as_ref().len();
    }
}

/// `COMMAND` names the type of the commands.
#[test]
#[ignore = "`cargo xtask counts` runs it"]
fn serve() {
    const LONG_BYTES: usize = 64 << 10;
    match var("COMMAND").unwrap().as_str() {
        "(u64, u64)" => serve_with(Total(0), (u64::MAX, u64::MAX)),
        "String" => serve_with(Lengths(0, PhantomData), "x".repeat(LONG_BYTES)),
        "Vec<u8>" => {
            let bytes = (0..=u8::MAX).cycle().take(LONG_BYTES);
            serve_with(Lengths(0, PhantomData), Vec::from_iter(bytes));
        }
        other => panic!("there is no command of the type {other}"),
    }
}

/// For each line with a number, executes the command that many times at once.
fn serve_with<S: InMemory<Answer = (), Command: Sync>>(state: S, command: S::Command) {
    let command = &*Box::leak(Box::new(command));
    let builder = Builder::new("counts", 1, var("DIRECTORY").unwrap());
    let node = builder.bootstrap(&addresses(1), state).unwrap();
    let node = node.with_timeout(std::time::Duration::from_secs(300));
    let listener = TcpListener::bind(var("ADDRESS").unwrap()).unwrap();
    let (client, _) = listener.accept().unwrap();
    for line in BufReader::new(&client).lines() {
        let (count, handle) = (line.unwrap().parse().unwrap(), node.clone());
        let execute = move |_| handle.execute(command);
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
