//! The start of a new group, and restores with a list of members. The mishap table has the rest.

use crate::support::{
    Node, ask_leader, for_both, form_group, leader, refusal, run, trio, wait_for,
};

for_both! {
    a_new_group_takes_every_command_while_a_member_is_down;
    #[slow] a_smaller_group_is_raised_only_by_its_operator;
    #[slow] a_restored_group_waits_for_its_members_and_refuses_one_with_another_backup;
    #[slow] a_repeated_recovery_still_stops_the_old_members;
    #[slow] a_recovered_shard_moves_to_another_address_only_if_it_is_told_to_replace;
}

fn version(node: &Node) -> Option<String> {
    let status = node.connect().call(&["RAFT.STATUS"]);
    status
        .lines()
        .skip_while(|line| *line != "version")
        .nth(1)
        .map(str::to_owned)
}

/// A new group of three raises its version by itself, with one write.
pub(crate) fn wait_for_latest_version(nodes: &[Node]) {
    let is_raised = |node: &Node| version(node).as_deref() == Some("7");
    wait_for("the latest version", || {
        nodes.iter().all(is_raised).then_some(())
    });
}

fn a_new_group_takes_every_command_while_a_member_is_down(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio(protocol, root.path());
    wait_for_latest_version(&nodes);
    nodes.iter_mut().for_each(Node::kill);
    nodes[1..].iter_mut().for_each(Node::start);
    assert_eq!(
        ask_leader(&nodes, &["XADD", "stream", "1", "a", "1"]),
        "1-0"
    );
}

fn a_smaller_group_is_raised_only_by_its_operator(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = [1, 2].map(|id| Node::new(root.path(), id));
    form_group(protocol, &mut nodes);
    assert_eq!(ask_leader(&nodes, &["SET", "key", "value"]), "+OK");
    assert_eq!(version(&nodes[0]).as_deref(), Some("1"));
    assert_eq!(ask_leader(&nodes, &["RAFT.UPGRADE"]), "+OK");
    wait_for("the latest version", || {
        version(&nodes[1]).filter(|it| it == "7")
    });
}

fn a_restored_group_waits_for_its_members_and_refuses_one_with_another_backup(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let old = [Node::alone(root.path(), protocol)];
    let [first, second] = ["first", "second"].map(|name| {
        assert_eq!(ask_leader(&old, &["SET", "key", name]), "+OK");
        let (member, file) = (old[0].client.to_string(), root.path().join(name));
        let file = file.to_str().unwrap().to_owned();
        assert!(
            run(&["backup", "--member", &member, "--to", &file])
                .status
                .success()
        );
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
        let words = words(node, file);
        let output = run(&Vec::from_iter(words.iter().map(String::as_str)));
        assert!(output.status.success(), "{output:?}");
        node.start();
    };
    let unlisted = words(&Node::new(root.path(), 7), &first);
    let said = refusal(&Vec::from_iter(unlisted.iter().map(String::as_str)));
    assert!(said.contains("has to name this node"), "{said}");

    restore(&mut nodes[2], &second);
    restore(&mut nodes[1], &first);
    restore(&mut nodes[0], &first);
    let said = nodes[2].last_words();
    assert!(said.contains("has another backup"), "{said}");
    wait_for("a refusal that names only the missing node", || {
        let answer = nodes[leader(&nodes)?]
            .connect()
            .call(&["SET", "key", "early"]);
        assert!(answer.starts_with('-'), "{answer}");
        answer
            .ends_with("waits for these nodes to join: 6")
            .then_some(())
    });
    restore(&mut nodes[2], &first);
    assert_eq!(ask_leader(&nodes, &["SET", "other", "late"]), "+OK");
    assert_eq!(ask_leader(&nodes, &["GET", "key"]), "first");
}

fn recover(node: &Node, more: &[&str]) {
    let words = [
        "recover",
        "--accept-data-loss",
        "--dir",
        node.directory.to_str().unwrap(),
    ];
    let output = run(&[&words, more].concat());
    assert!(output.status.success(), "{output:?}");
}

fn a_repeated_recovery_still_stops_the_old_members(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = trio(protocol, root.path());
    assert_eq!(ask_leader(&nodes, &["SET", "key", "value"]), "+OK");
    for node in &nodes {
        wait_for("the key", || {
            (node.connect().call(&["DBSIZE"]) == ":1").then_some(())
        });
    }
    nodes.iter_mut().for_each(Node::kill);
    recover(&nodes[2], &[]);
    recover(&nodes[2], &[]);
    nodes.iter_mut().for_each(Node::start);
    for old in &mut nodes[..2] {
        assert!(old.last_words().contains("cluster was replaced"));
    }
    assert_eq!(ask_leader(&nodes[2..], &["GET", "key"]), "value");
}

fn a_recovered_shard_moves_to_another_address_only_if_it_is_told_to_replace(protocol: &str) {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = [Node::alone(root.path(), protocol)];
    assert_eq!(ask_leader(&nodes, &["SET", "key", "value"]), "+OK");
    assert!(!ask_leader(&nodes, &["SHARD", "CREATE"]).starts_with('-'));
    nodes[0].end();
    recover(&nodes[0], &[]);
    let mut folder = node_io::Folder::unlocked(&nodes[0].directory);
    let pinned = node_io::file::load(&mut folder, "pinned").unwrap();
    assert_eq!(pinned, Some(nodes[0].peer.to_string().into_bytes()));
    nodes[0].options = vec![format!("--peer-listen={}", Node::new(root.path(), 2).peer)];
    nodes[0].start();
    let said = nodes[0].last_words();
    let (_, group) = said.split_once("--replace ").expect(&said);
    recover(&nodes[0], &["--replace", &group[..16]]);
    nodes[0].start();
    assert_eq!(ask_leader(&nodes, &["GET", "key"]), "value");
}
