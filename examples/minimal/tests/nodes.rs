//! The two programs as people use them, and what the first release has stored.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use loopback::Process;

const UDP: &str = env!("CARGO_BIN_EXE_udp");
const TOKIO: &str = env!("CARGO_BIN_EXE_tokio-udp");
/// Made by the first release, with `1 found` and three lines.
const JOURNAL: &[u8] = include_bytes!("specimens/node-1.journal");

/// After this a line is said again.
const WAIT_TIME_MAX: Duration = Duration::from_secs(15);

struct Node {
    process: Process,
    lines: Receiver<String>,
}

impl Node {
    fn start(program: &str, directory: &Path, words: &[&str]) -> Self {
        let mut command = Command::new(program);
        command.args(words).current_dir(directory);
        let (process, lines) = Process::spawn_piped(&mut command).expect("it starts");
        Node { process, lines }
    }

    fn say(&mut self, line: &str) {
        let input = self.process.stdin.as_mut().expect("piped");
        writeln!(input, "{line}").expect("it listens");
    }

    /// Waits for this line, without its number; not for ever.
    fn hears(&self, line: &str) -> bool {
        loop {
            match self.lines.recv_timeout(WAIT_TIME_MAX) {
                Ok(heard) if heard.split_once(' ').is_some_and(|(_, rest)| rest == line) => {
                    return true;
                }
                Ok(_) => {}
                Err(RecvTimeoutError::Timeout) => return false,
                Err(RecvTimeoutError::Disconnected) => panic!("a node has ended"),
            }
        }
    }
}

/// The first of them says a line, again if it got lost with a leader, until all have heard it.
fn agree(nodes: &mut [&mut Node], line: &str) {
    let mut waiting: Vec<_> = (0..nodes.len()).collect();
    while !waiting.is_empty() {
        nodes[0].say(line);
        waiting.retain(|place| !nodes[*place].hears(line));
    }
}

/// Ports are fixed, so all of it is one test.
#[test]
fn nodes_agree_and_go_on_with_what_the_first_release_stored() {
    let _ports = harness::ports::reserve(harness::ports::DRIVER_EXAMPLES).expect("the lock");
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("node-1.journal"), JOURNAL).expect("it has room");
    let start = |program, words: &[&str]| Node::start(program, directory.path(), words);
    let mut first = start(UDP, &["1", "run"]);
    for line in ["one", "two", "three"] {
        while !first.hears(line) {}
    }
    agree(&mut [&mut first], "four");

    // The words of that release.
    let mut second = start(TOKIO, &["2", "join", "8161cb5e02108015"]);
    // It sends bare datagrams, which a cluster of two `udp` nodes would no longer accept.
    agree(&mut [&mut first, &mut second], "four and a half");
    let mut third = start(UDP, &["3", "join", "8161cb5e02108015"]);
    agree(&mut [&mut third, &mut first, &mut second], "five");
    drop((first, second, third));

    let mut first = start(TOKIO, &["1", "run"]);
    let mut second = start(UDP, &["2", "run"]);
    let mut third = start(UDP, &["3", "run"]);
    agree(&mut [&mut second, &mut first, &mut third], "six");
}
