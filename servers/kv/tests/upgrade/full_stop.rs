//! Upgrades with a full stop. `cargo xtask full-stop` runs these tests for each release that they
//! apply to.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::{Program, Writer, released_trio};
use crate::support::{Node, ask_leader, for_both, set_at_leader, wait_until};

for_both! {
    #[ignore = "cargo xtask full-stop"] nothing_that_was_acknowledged_is_lost;
    #[ignore = "cargo xtask full-stop"] old_peers_are_refused_and_a_full_stop_then_loses_nothing;
}

/// Stops all nodes under writes, starts today's program, and checks each node's keys.
fn stop_and_upgrade(nodes: &mut [Node], writer: Writer) {
    // One directory is closed cleanly and falls behind. The others are as a crash leaves them.
    nodes[0].end();
    writer.go_on();
    nodes[1..].iter_mut().for_each(Node::kill);
    for node in &mut *nodes {
        node.program = Program::Today.path();
        node.start();
    }
    writer.go_on();
    writer.end(nodes);
    for log in nodes.iter().map(Node::log) {
        assert!(!log.contains("damaged"), "{log}");
    }
}

fn nothing_that_was_acknowledged_is_lost(protocol: &str) {
    let mut nodes = released_trio(protocol);
    let writer = Writer::start(&nodes);
    writer.go_on();
    // The keys so far go into a snapshot, and the later ones stay in the log. This is more than
    // the window.
    let padding = "p".repeat(500_000);
    for _ in 0..10 {
        set_at_leader(&nodes, "padding", &padding);
    }
    ask_leader(&nodes, &["DEL", "padding"]);
    wait_until("snapshots", || nodes.iter().all(Node::has_snapshot));
    stop_and_upgrade(&mut nodes, writer);
}

fn old_peers_are_refused_and_a_full_stop_then_loses_nothing(protocol: &str) {
    let mut nodes = released_trio(protocol);
    let writer = Writer::start(&nodes);
    writer.go_on();
    Program::Today.replace(&mut nodes[0]);
    wait_until("a refusal", || nodes[0].process.log().contains("full stop"));
    // The two old nodes are still a majority.
    writer.go_on();
    stop_and_upgrade(&mut nodes, writer);
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn converted_directory_is_refused_by_the_release_and_stays_unchanged() {
    let mut node = Node::temporary(1);
    node.program = Program::Released.path();
    node.init();
    node.start_and_lead();
    Program::Today.replace(&mut node);
    node.wait_to_lead();
    node.end();

    let files = || -> BTreeMap<PathBuf, Vec<u8>> {
        let paths = fs::read_dir(&node.directory).unwrap();
        let paths = paths.map(|entry| entry.unwrap().path());
        paths
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect()
    };
    let before = files();
    let directory = node.directory.to_str().unwrap();
    let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    for words in [
        words(&["serve", "--exit-with-stdin", "--dir", directory]),
        words(&["recover", "--accept-data-loss", "--dir", directory]),
        node.words("init", &[]),
    ] {
        let output = Command::new(Program::Released.path()).args(&words).output();
        let output = output.unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{words:?}: {said}");
        let is_explained = said.contains("no journal of this program")
            || said.contains("has the data of a node already");
        assert!(is_explained, "{words:?}: {said}");
        assert!(files() == before, "{words:?} has changed the directory");
    }
}
