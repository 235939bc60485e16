//! Successors and copies beside nodes of an earlier release. Those of releases 3 and 4 do not answer
//! a probe, and those of release 5 ignore a successor at a new address.

use tempfile::TempDir;

use super::Program;
use crate::identity::wait_for_key;
use crate::support::{Node, assert_says, form_group, refusal, set_at_leader, succeed, wait_until};

/// A group of the earlier release, and the option that names its backup.
fn released_group(root: &TempDir, size: u64) -> (Vec<Node>, String) {
    let mut nodes = Vec::from_iter((1..=size).map(Node::temporary));
    for node in &mut nodes {
        node.program = Program::Released.path();
    }
    form_group("raft", &mut nodes);
    set_at_leader(&nodes, "key", "value");
    nodes.iter().for_each(wait_for_key);
    let file = root.path().join("backup").display().to_string();
    nodes[0].back_up(&file);
    (nodes, format!("--from={file}"))
}

fn move_to(node: &mut Node, peer: std::net::SocketAddr) {
    node.kill();
    node.options = vec![format!("--peer-listen={peer}")];
    node.start();
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn any_released_voter_prevents_a_successor() {
    let root = tempfile::tempdir().unwrap();
    let (_old, from) = released_group(&root, 1);
    let new = Node::temporary(1);
    assert_says(
        refusal(&new.words("restore", &[&from, "--as=successor"])),
        "is still running",
    );
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn a_copy_is_harmless_at_the_address_of_a_released_member() {
    let root = tempfile::tempdir().unwrap();
    let (mut old, from) = released_group(&root, 3);
    let mut copy = Node::temporary(3);
    succeed(&copy.words("restore", &[&from, "--as=copy"]));
    copy.start_and_lead();
    old[2].kill();
    move_to(&mut copy, old[2].peer);
    for node in &old[..2] {
        wait_until("a refusal", || {
            node.log().contains("belongs to another cluster")
        });
    }
    set_at_leader(&old[..2], "key", "later");
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn a_copy_displaces_no_released_node_that_moves_to_its_address() {
    let root = tempfile::tempdir().unwrap();
    let (mut old, from) = released_group(&root, 1);
    let mut copy = [2, 1].map(Node::temporary);
    succeed(&copy[0].words("restore", &[&from, "--as=copy"]));
    copy[0].start_and_lead();
    copy[1].join(&copy[0]);
    copy[1].options = vec!["--as=copy".into()];
    copy[1].start();
    wait_for_key(&copy[1]);
    copy[1].kill();
    move_to(&mut old[0], copy[1].peer);
    wait_until("a refusal", || {
        old[0].log().contains("belongs to another cluster")
    });
    set_at_leader(&old, "key", "later");
}

#[test]
#[ignore = "cargo xtask upgrade"]
fn a_successor_at_a_new_address_stops_released_members() {
    let root = tempfile::tempdir().unwrap();
    let (mut old, from) = released_group(&root, 2);
    old.iter_mut().for_each(Node::kill);
    let mut new = Node::temporary(1);
    succeed(&new.words("restore", &[&from, "--as=successor"]));
    new.start_and_lead();
    for node in &mut old {
        node.start();
        assert_says(node.last_words(), "cluster was replaced");
    }
}

#[test]
#[ignore = "cargo xtask full-stop"]
fn the_intent_of_a_group_that_the_release_has_restored_is_inferred_at_its_upgrade() {
    let root = tempfile::tempdir().unwrap();
    let (mut old, from) = released_group(&root, 2);
    old.iter_mut().for_each(Node::kill);
    std::fs::remove_dir_all(&old[0].directory).unwrap();
    for (node, intent) in [
        (&mut Node::temporary(1), "copy of"),
        (&mut old[0], "successor of"),
    ] {
        node.program = Program::Released.path();
        let mut restore = std::process::Command::new(&node.program);
        loopback::process::output_of(restore.args(node.words("restore", &[&from]))).unwrap();
        node.start_and_lead();
        Program::Today.replace(node);
        assert_says(node.call(&["RAFT.STATUS"]), intent);
    }
    old[1].start();
    assert_says(old[1].last_words(), "cluster was replaced");
}
