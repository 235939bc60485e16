//! The program as people use it, and what the first release has stored.

use std::fs;
use std::process::Command;
use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use loopback::Process;

/// Made by the first release, with `1 found` and three lines.
const JOURNAL: &[u8] = include_bytes!("specimens/node-1.journal");

/// After this a line is said again.
const WAIT_TIME_MAX: Duration = Duration::from_secs(1);

/// Waits for this line, without its number; not for ever.
fn hears(node: &Process, line: &str) -> bool {
    loop {
        match node.line(WAIT_TIME_MAX) {
            Ok(heard) if heard.split_once(' ').is_some_and(|(_, rest)| rest == line) => {
                return true;
            }
            Ok(_) => {}
            Err(RecvTimeoutError::Timeout) => return false,
            Err(RecvTimeoutError::Disconnected) => panic!("a node has ended"),
        }
    }
}

/// The first of them says a line, again if no leader has taken it, and then all hear it.
fn agree(nodes: &[&Process], line: &str) {
    loop {
        nodes[0].tell(line).expect("it listens");
        if hears(nodes[0], line) {
            break;
        }
    }
    for node in &nodes[1..] {
        while !hears(node, line) {}
    }
}

/// Ports are fixed, so all of it is one test.
#[test]
fn nodes_agree_and_go_on_with_what_the_first_release_stored() {
    let _ports = harness::ports::reserve(harness::ports::DRIVER_EXAMPLES).expect("the lock");
    let directory = tempfile::tempdir().expect("a directory");
    fs::write(directory.path().join("node-1.journal"), JOURNAL).expect("it has room");
    let start = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tokio-udp"));
        Process::spawn_piped(command.args(words).current_dir(&directory)).expect("it starts")
    };
    let first = start(&["1", "run"]);
    for line in ["one", "two", "three"] {
        while !hears(&first, line) {}
    }
    agree(&[&first], "four");

    // The words of that release.
    let second = start(&["2", "join", "8161cb5e02108015"]);
    let third = start(&["3", "join", "8161cb5e02108015"]);
    agree(&[&third, &first, &second], "five");
    drop((first, second, third));

    let first = start(&["1", "run"]);
    let second = start(&["2", "run"]);
    let third = start(&["3", "run"]);
    agree(&[&second, &first, &third], "six");
}
