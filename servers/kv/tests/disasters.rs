//! The start of a new group, and restores with a list of members. The mishap table has the rest.

use crate::identity::wait_for_key;
use crate::support::{
    Node, ask_leader, assert_says, for_both, form_group, leader, refusal, set_at_leader, succeed,
    trio, wait_for, wait_until,
};

for_both! {
    a_new_group_takes_every_command_while_a_member_is_down;
    #[slow] a_smaller_group_is_raised_only_by_its_operator;
    #[slow] a_restored_group_waits_for_its_members_and_refuses_one_with_another_backup;
    #[slow] a_repeated_recovery_still_stops_the_old_members;
    #[slow] a_recovered_shard_moves_to_another_address_only_if_it_is_told_to_replace;
}

fn version(node: &Node) -> Option<String> {
    let status = node.call(&["RAFT.STATUS"]);
    status
        .lines()
        .skip_while(|line| *line != "version")
        .nth(1)
        .map(str::to_owned)
}

/// A new group of three raises its version by itself, with one write.
pub(crate) fn wait_for_latest_version(nodes: &[Node]) {
    let is_raised = |node: &Node| version(node).as_deref() == Some("7");
    wait_until("the latest version", || nodes.iter().all(is_raised));
}

fn a_new_group_takes_every_command_while_a_member_is_down(protocol: &str) {
    let mut nodes = trio(protocol);
    wait_for_latest_version(&nodes);
    nodes.iter_mut().for_each(Node::kill);
    nodes[1..].iter_mut().for_each(Node::start);
    assert_eq!(
        ask_leader(&nodes, &["XADD", "stream", "1", "a", "1"]),
        "1-0"
    );
}

fn a_smaller_group_is_raised_only_by_its_operator(protocol: &str) {
    let mut nodes = [1, 2].map(Node::temporary);
    form_group(protocol, &mut nodes);
    set_at_leader(&nodes, "key", "value");
    assert_eq!(version(&nodes[0]).as_deref(), Some("1"));
    assert_eq!(ask_leader(&nodes, &["RAFT.UPGRADE"]), "+OK");
    wait_for("the latest version", || {
        version(&nodes[1]).filter(|it| it == "7")
    });
}

fn a_restored_group_waits_for_its_members_and_refuses_one_with_another_backup(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let old = [Node::alone(protocol)];
    let [first, second] = ["first", "second"].map(|name| {
        set_at_leader(&old, "key", name);
        let file = root.path().join(name).display().to_string();
        old[0].back_up(&file);
        file
    });
    let mut nodes = [4, 5, 6].map(|id| Node::new(root.path(), id));
    let members = nodes
        .each_ref()
        .map(|it| format!("{}={}", it.id, it.client))
        .join(",");
    let words = |node: &Node, file: &str| {
        node.words(
            "restore",
            &[
                "--from",
                file,
                "--protocol",
                protocol,
                "--members",
                &members,
            ],
        )
    };
    let restore = |node: &mut Node, file: &str| {
        succeed(&words(node, file));
        node.start();
    };
    let unlisted = words(&Node::new(root.path(), 7), &first);
    assert_says(refusal(&unlisted), "has to name this node");

    restore(&mut nodes[2], &second);
    restore(&mut nodes[1], &first);
    restore(&mut nodes[0], &first);
    assert_says(nodes[2].last_words(), "has another backup");
    wait_for("a refusal that names only the missing node", || {
        let answer = nodes[leader(&nodes)?].call(&["SET", "key", "early"]);
        assert!(answer.starts_with('-'), "{answer}");
        answer
            .ends_with("waits for these nodes to join: 6")
            .then_some(())
    });
    restore(&mut nodes[2], &first);
    set_at_leader(&nodes, "other", "late");
    assert_eq!(ask_leader(&nodes, &["GET", "key"]), "first");
}

fn a_repeated_recovery_still_stops_the_old_members(protocol: &str) {
    let mut nodes = trio(protocol);
    set_at_leader(&nodes, "key", "value");
    nodes.iter().for_each(wait_for_key);
    nodes.iter_mut().for_each(Node::kill);
    nodes[2].recover(&[]);
    nodes[2].recover(&[]);
    nodes.iter_mut().for_each(Node::start);
    for old in &mut nodes[..2] {
        assert!(old.last_words().contains("cluster was replaced"));
    }
    assert_eq!(ask_leader(&nodes[2..], &["GET", "key"]), "value");
}

fn a_recovered_shard_moves_to_another_address_only_if_it_is_told_to_replace(protocol: &str) {
    let mut nodes = [Node::alone(protocol)];
    set_at_leader(&nodes, "key", "value");
    assert!(!ask_leader(&nodes, &["SHARD", "CREATE"]).starts_with('-'));
    nodes[0].end();
    nodes[0].recover(&[]);
    let mut folder = node_io::Folder::unlocked(&nodes[0].directory);
    let pinned = node_io::file::load(&mut folder, "pinned").unwrap();
    assert_eq!(pinned, Some(nodes[0].peer.to_string().into_bytes()));
    nodes[0].options = vec![format!("--peer-listen={}", Node::temporary(2).peer)];
    nodes[0].start();
    let said = nodes[0].last_words();
    let (_, group) = said.split_once("--replace ").expect(&said);
    nodes[0].recover(&["--replace", &group[..16]]);
    nodes[0].start();
    assert_eq!(ask_leader(&nodes, &["GET", "key"]), "value");
}
